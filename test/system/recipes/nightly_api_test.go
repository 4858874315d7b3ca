//go:build servers

package recipes

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// ordersAPI has 50 pages of 100 orders. It doesn't answer for pages from holdFrom on.
type ordersAPI struct {
	price, holdFrom, firstPages atomic.Int64
}

func (a *ordersAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")

	if _, secret, _ := r.BasicAuth(); r.URL.Path == "/token" && (secret == "sesame" || r.FormValue("client_secret") == "sesame") {
		_ = json.NewEncoder(w).Encode(map[string]any{"access_token": "t1", "token_type": "Bearer", "expires_in": 3600})
		return
	}

	page, _ := strconv.ParseInt(r.URL.Query().Get("after"), 10, 64)

	switch {
	case r.Header.Get("Authorization") != "Bearer t1":
		w.WriteHeader(http.StatusUnauthorized)
		return
	case page >= a.holdFrom.Load():
		<-r.Context().Done()
		return
	case page == 0:
		a.firstPages.Add(1)
	}

	answer := map[string]any{"next": nil}
	if page < 49 {
		answer["next"] = strconv.FormatInt(page+1, 10)
	}

	var orders []map[string]int64
	for i := range int64(100) {
		orders = append(orders, map[string]int64{"id": 100*page + i, "price": a.price.Load()})
	}

	answer["data"] = orders
	_ = json.NewEncoder(w).Encode(answer)
}

func TestNightlyAPI(t *testing.T) {
	t.Parallel()

	api := &ordersAPI{}
	api.price.Store(1)
	api.holdFrom.Store(20)

	server := httptest.NewServer(api)
	t.Cleanup(server.Close)

	database := harness.Postgres(t).NewDatabase(t)
	r := loadRecipe(t, "nightly-api", "https://api.example.com", server.URL, "https://login.example.com", server.URL, "postgres://mqb@localhost/shop", database)
	r.env = append(r.env, "CLIENT_SECRET=sesame")

	r.killWhen(r.start(), postgresSays(t, database, "SELECT count(*) FROM orders", "2000"))
	api.holdFrom.Store(50)

	if out := r.run(); !strings.Contains(out, "resumes its run") || api.firstPages.Load() != 1 {
		t.Errorf("the first page was requested %d times:\n%s", api.firstPages.Load(), out)
	}

	fleettest.Must(t, postgresSays(t, database, "SELECT (count(*), sum(price)) FROM orders", "(5000,5000)")())

	// The clock begins the next run, which finds the changed prices.
	api.price.Store(2)

	often := loadRecipe(t, "nightly-api", "https://api.example.com", server.URL, "https://login.example.com", server.URL, "postgres://mqb@localhost/shop", database,
		"30 2 * * *", "@every 2s")
	often.env = append(often.env, "CLIENT_SECRET=sesame")
	often.killWhen(often.start("--follow", "--data-dir", r.dir+"/.mqb"), postgresSays(t, database, "SELECT (count(*), sum(price)) FROM orders", "(5000,10000)"))
}
