// Package standbys makes a PostgreSQL server wait for a synchronous standby that never answers.
package standbys

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

// Lose returns when commits wait. The test must have its own server.
func Lose(t *testing.T, url string) {
	t.Helper()
	harness.PostgresExec(t, url, "ALTER SYSTEM SET synchronous_standby_names = 'lost'")
	harness.PostgresExec(t, url, "SELECT pg_reload_conf()")

	// The checkpointer applies the setting a little later.
	harness.Eventually(t, time.Minute, func() error {
		conn := harness.PostgresConnect(t, url)
		hasWaited, _ := Interrupt(t, url, "pg_cancel_backend", func(ctx context.Context) error {
			_, err := conn.Exec(ctx, "SELECT pg_logical_emit_message(true, 'test', '')")
			return err
		})
		if !hasWaited {
			return errors.New("commits don't wait")
		}

		return nil
	})
}

// Interrupt returns the result of write. Meanwhile, it calls a function such as pg_cancel_backend for each
// session that waits for the standby.
func Interrupt(t *testing.T, url, function string, write func(context.Context) error) (hasWaited bool, err error) {
	t.Helper()
	done := make(chan error, 1)
	go func() { done <- write(t.Context()) }()

	harness.Eventually(t, time.Minute, func() error {
		select {
		case err = <-done:
			return nil
		default:
		}

		if harness.PostgresValue[int](t, url, "SELECT count("+function+"(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'") > 0 {
			hasWaited = true
		}

		return errors.New("the write has not ended")
	})

	return hasWaited, err
}
