//go:build servers

package target_test

import (
	"log/slog"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/dbtest"
	"github.com/mqbridge/mqb/internal/db/postgres/target"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestTarget(t *testing.T) {
	t.Parallel()
	dbtest.Run(t, func(t *testing.T) db.Target {
		opened, err := target.New(db.Options{URL: harness.Postgres(t).NewDatabase(t), Sync: "test", Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}

		return opened
	})
}
