package mysqlpg

import (
	"context"
	"fmt"

	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/replica/schema/mysqlschema"
)

// listObjects lists views, triggers, routines and events, which are programs in MySQL's dialect.
func (p *plan) listObjects(ctx context.Context) error {
	conn, err := p.server.DB.Conn(ctx)
	if err != nil {
		return fmt.Errorf("source: connect: %w", err)
	}
	defer capture.Discard(conn)

	objects, hidden, err := mysqlschema.Inventory(ctx, conn, p.handover.Tables)
	if err != nil {
		return fmt.Errorf("source: list the views and programs: %w", err)
	}

	for _, object := range objects {
		p.listUntranslated(object, "")
	}

	p.mismatches = append(p.mismatches, hidden...)
	return nil
}
