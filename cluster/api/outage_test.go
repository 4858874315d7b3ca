package api

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// slowCoordinator answers each read after a delay.
type slowCoordinator struct {
	lease.Coordinator
	delay atomic.Int64
}

func (c *slowCoordinator) Get(ctx context.Context, _ string) (*lease.KV, int64, error) {
	if err := wait.Sleep(ctx, time.Duration(c.delay.Load())); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", lease.ErrUnavailable, err)
	}

	return nil, 1, nil
}

func TestASlowRequestEndsOnlyIfTheCoordinatorIsAway(t *testing.T) {
	for name, test := range map[string]struct {
		delay, awayAfter, within time.Duration
		want                     string
	}{
		"away":            {delay: time.Hour, within: 4 * time.Second, want: "the coordinator does not answer"},
		"leaves later":    {awayAfter: 10 * time.Second, within: 14 * time.Second, want: "may or may not have been made"},
		"elects a leader": {delay: 2500 * time.Millisecond, within: 20 * time.Second, want: "finished"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				coordinator := &slowCoordinator{}
				coordinator.delay.Store(int64(test.delay))
				if test.awayAfter > 0 {
					time.AfterFunc(test.awayAfter, func() { coordinator.delay.Store(int64(time.Hour)) })
				}

				handler := New(Config{Coordinator: coordinator, Log: slog.New(slog.DiscardHandler)}).handleJSON(func(r *http.Request) (any, error) {
					return "finished", wait.Sleep(r.Context(), 20*time.Second)
				})
				began, answer := time.Now(), httptest.NewRecorder()
				handler(answer, httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", nil))
				if took := time.Since(began); took > test.within || !strings.Contains(answer.Body.String(), test.want) {
					t.Errorf("after %s: %s", took, answer.Body)
				}
			})
		})
	}
}

func TestCallsThatChangeEachPartitionHaveMoreTime(t *testing.T) {
	for call, hasTime := range map[string]bool{
		"/v1/routes/r/checkpoints/reset": true,
		"/v1/routes/r/checkpoints/set":   true,
		"/v1/routes/r/checkpoints/adopt": true,
		"/v1/routes/r/purge":             true,
		"/v1/routes/r/rollback":          true,
		"/v1/apply?position=earliest":    true,
		"/v1/apply":                      false,
		"/v1/routes/purge/pause":         false,
	} {
		synctest.Test(t, func(t *testing.T) {
			handler := New(Config{Coordinator: &slowCoordinator{}, Log: slog.New(slog.DiscardHandler)}).handleJSON(func(r *http.Request) (any, error) {
				return nil, wait.Sleep(r.Context(), 5*time.Minute)
			})
			answer := httptest.NewRecorder()
			handler(answer, httptest.NewRequestWithContext(t.Context(), http.MethodPost, call, nil))
			if (answer.Code == http.StatusOK) != hasTime {
				t.Errorf("%s: %d %s", call, answer.Code, answer.Body)
			}
		})
	}
}
