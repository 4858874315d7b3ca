//go:build servers

package sqlx

import (
	"context"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/outbox"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/standbys"
)

// Hazard: the second try finds the rows of the first, and a statement that writes nothing waits for no standby.
func TestAnOutboxTrustsNoRowThatOnlyThePrimaryHas(t *testing.T) {
	t.Parallel()
	url := harness.StartPostgres(t).URL("postgres")
	o := openTestOutbox(t, url, "id")
	standbys.Lose(t, url)

	batch := message.NewBatch()
	batch.Append([]byte("a"), 0, 0)
	batch.AddText(route.MessageIDKey, "a")
	for name, write := range map[string]func(context.Context) error{
		"message": func(ctx context.Context) error { return o.writer.Write(ctx, batch, 0, 1) },
		"lane": func(ctx context.Context) error {
			_, err := connectors.OpenPlain[*outbox.IntakeWriter](ctx, outbox.IntakeSink{Store: o.Store}, o.claim(connectors.Partition{ID: "new"}, 1), "", "")
			return err
		},
	} {
		for try := range 2 {
			if _, err := standbys.Interrupt(t, url, "pg_cancel_backend", write); connectors.Classify(err) != connectors.ClassConnection {
				t.Errorf("%s, try %d: got %v, want an error of the connection", name, try, err)
			}
		}
	}

	o.expectDepth(1)
}
