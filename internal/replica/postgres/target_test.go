//go:build servers

package postgres_test

import (
	"log/slog"
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/postgres"
	"github.com/mqbridge/mqb/internal/replica/targettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTarget(t *testing.T) {
	t.Parallel()
	targettest.Run(t, func(t *testing.T) replica.Target {
		target, err := postgres.NewTarget(replica.Options{URL: harness.Postgres(t).NewDatabase(t), Sync: "test", Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}

		return target
	})
}
