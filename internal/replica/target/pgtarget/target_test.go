//go:build servers

package pgtarget_test

import (
	"log/slog"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/dbtest"
	"github.com/mqbridge/mqb/internal/replica/target/pgtarget"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestTarget(t *testing.T) {
	t.Parallel()
	dbtest.Run(t, func(t *testing.T) db.Target {
		opened, err := pgtarget.New(db.Options{URL: harness.Postgres(t).NewDatabase(t), Sync: "test", Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}

		return opened
	})
}
