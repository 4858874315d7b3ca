package mongodb

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/loop"
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/message"
)

// FindLoop implements loop.Input.
func (s *source) FindLoop(ctx context.Context, output loop.Output) (none loop.Finding, _ error) {
	if s.config.isQueue() || s.config.Consume == consumeSnapshot {
		return none, nil
	}

	table, err := output.WrittenTable(ctx, message.SystemMongoDB)
	if err != nil || table == nil || table.Name != s.fullName() {
		return none, err
	}

	site, err := s.locate(ctx)
	return table.CapturedAt(site), err
}

// WrittenTable implements loop.Output.
func (s *sink) WrittenTable(ctx context.Context, system message.System) (*loop.Table, error) {
	if system != message.SystemMongoDB {
		return nil, nil
	}

	site, err := s.locate(ctx)
	return &loop.Table{Site: site, Name: s.fullName(), HasKey: s.config.changeKey() != nil}, err
}

func (c *client) fullName() db.Name {
	return db.Name{Schema: c.config.Database, Table: c.collectionName()}
}

func (c *client) locate(ctx context.Context) (db.Site, error) {
	coll, err := c.connect()
	if err != nil {
		return db.Site{}, err
	}

	return dial.Locate(ctx, coll.Database())
}
