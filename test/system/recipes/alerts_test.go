//go:build servers

package recipes

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

func TestAlertsReachAChatInOrderDespiteAKill(t *testing.T) {
	t.Parallel()
	const path = "/services/T1/quiet-word-of-the-hook"

	var mu sync.Mutex
	var posted []string
	requests, isHeld := 0, true

	chat := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)

		mu.Lock()
		defer mu.Unlock()

		switch requests++; {
		case r.URL.Path != path || r.Header.Get("Content-Type") != "application/json":
			http.Error(w, "not a message", http.StatusBadRequest)
		case isHeld && len(posted) == 3, requests == 6:
			http.Error(w, "too many requests to "+r.URL.Path, http.StatusTooManyRequests)
		default:
			posted = append(posted, string(body))
		}
	}))
	t.Cleanup(chat.Close)

	var log strings.Builder
	var want []string

	for n := range 6 {
		fmt.Fprintf(&log, "%s{\"level\":\"error\",\"message\":\"e%d\"}\n", strings.Repeat(`{"level":"info"}`+"\n", 100), n)
		want = append(want, fmt.Sprintf(`{"text":"e%d"}`, n))
	}

	r := loadRecipe(t, "alerts")
	r.env = append(r.env, "WEBHOOK_URL="+chat.URL+path)
	fleettest.Write(t, r.dir, "app.log", log.String())

	// The route commits before it waits, so the second refusal shows that three alerts are committed.
	r.killWhen(r.start("--follow"), func() error {
		mu.Lock()
		defer mu.Unlock()

		if requests < 5 {
			return errors.New("the chat has not refused twice")
		}

		return nil
	})

	mu.Lock()
	isHeld, requests = false, 5
	mu.Unlock()

	said := r.run()
	if !slices.Equal(posted, want) || strings.Contains(said, "quiet-word") {
		t.Errorf("posted %v, and said:\n%s", posted, said)
	}
}
