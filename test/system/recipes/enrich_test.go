//go:build servers

package recipes

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

func TestEnrich(t *testing.T) {
	t.Parallel()
	const orders, customers = 20000, 40

	var requests atomic.Int32
	var isWaiting, isKilled atomic.Bool

	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := path.Base(r.URL.Path)
		if requests.Add(1); r.Method != http.MethodGet || r.ContentLength != 0 {
			t.Errorf("got %s with %d bytes", r.Method, r.ContentLength)
		}

		if id == "30" && !isKilled.Load() {
			isWaiting.Store(true)
			<-r.Context().Done()
		}

		fmt.Fprintf(w, `{"name":"c%s"}`, id)
	}))
	t.Cleanup(service.Close)

	var input, want strings.Builder
	for n := range orders {
		id := n * customers / orders
		fmt.Fprintf(&input, `{"n":%d,"customer_id":%d}`+"\n", n, id)
		fmt.Fprintf(&want, `{"n":%d,"customer_id":%d,"customer":{"name":"c%[2]d"}}`+"\n", n, id)
	}

	r := loadRecipe(t, "enrich", "http://customers:8080", service.URL)
	fleettest.Write(t, r.dir, "orders.jsonl", input.String())

	r.killWhen(r.start(), func() error {
		if !isWaiting.Load() {
			return errors.New("the route hasn't reached the customer")
		}

		return nil
	})
	isKilled.Store(true)
	r.run()

	got, err := os.ReadFile(filepath.Join(r.dir, "enriched.jsonl"))
	fleettest.Must(t, err)

	// Workers that miss the same key at the same time each ask for it.
	// TestWorkersThatMissOneKeyTogetherBothAsk pins that.
	if string(got) != want.String() || requests.Load() > 10*customers {
		t.Errorf("got %d bytes after %d requests, want %d: %.200s", len(got), requests.Load(), want.Len(), got)
	}
}
