//go:build servers

package console

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// markup would add an element with the class injected, in text, in an attribute and in a text field.
const markup = `'></textarea></title><img class=injected src=x onerror=alert(1)>`

const readToken = "a-token-that-only-reads"

func writeTokens(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tokens")
	fleettest.Must(t, os.WriteFile(path, []byte(text), 0o600))

	return path
}

// startWithMarkup starts a route that has markup in its name, a payload and an error, and one that is stopped by such a record.
func startWithMarkup(t *testing.T) (node *testNode, route string) {
	t.Helper()
	f := fleettest.New(t, "")
	_, err := auth.CreateUserFile()
	fleettest.Must(t, err)
	tokens := writeTokens(t, fleettest.UserToken(t)+"\nread viewer "+readToken+"\n")
	f.Args = []string{"--token-file", tokens, "--label", "zone=<img class=injected>"}
	fleettest.Start(t, f, "n1")

	node, route = connectNode(t, f), `<img class=injected>"?#`
	record := fmt.Sprintf(`{"id": 1, "quantity": "%s %s"}`, markup, secretValue)
	payments := startPayments(t, node, route)
	payments.add(record)
	node.awaitRoute(t, route, "it has a letter", func(r api.Route) bool { return r.DeadLettered == 1 })

	input := fleettest.Write(t, f.Dir, "<img class=injected>.jsonl", record+"\n")
	node.apply(t, "stopped", fmt.Sprintf("file: {path: %q, format: raw}", input), fmt.Sprintf("sqlx: {url: %q, table: payments, columns: auto}", payments.url))
	node.awaitRoute(t, "stopped", "it quotes the record", func(r api.Route) bool { return r.Trouble != nil && strings.Contains(r.Trouble.Detail, secretValue) })

	return node, route
}

func TestMarkupStaysTextAndEachClientGetsOnlyItsShare(t *testing.T) {
	t.Parallel()
	node, route := startWithMarkup(t)
	routePath, query := "/routes/"+url.PathEscape(route), "?route="+url.QueryEscape(route)
	pages := map[string]string{
		"/": "set aside 1 bad record", routePath: "Generation 1", "/routes/stopped": "Next:", "/leases": `n1/<img cl`,
		"/cluster": "zone=<img", "/dead-letters": "1 dead letter is waiting", "/try" + query: "Try a route",
		"/?q=" + url.QueryEscape(markup): "No route has", "/routes/" + url.PathEscape(markup): "Not found",
	}

	t.Run("admin", func(t *testing.T) {
		b := openConsole(t, node.Fleet)
		checkText := func(pattern string) {
			t.Helper()
			if text := b.await("main", pattern); b.count(".injected") > 0 || !strings.Contains(text, "<img class=injected") {
				t.Errorf("the markup is not text on the page with %q:\n%s", pattern, text)
			}
		}

		for path, pattern := range pages {
			b.open(path)
			checkText(pattern)
		}

		b.open("/try" + query)
		b.activate("#read button")
		checkText(secretValue)

		b.open("/dead-letters" + query)
		b.activate("#letters a")
		checkText(secretValue)
		b.activate("#send")
		checkText("1 failed again")
		b.activate("#replay-all")
		checkText("Send 1 dead letter")
	})

	t.Run("read", func(t *testing.T) {
		tokenFile := writeTokens(t, readToken)
		b := openConsole(t, node.Fleet, "--token-file", tokenFile)
		if routes, err := node.Ctl(t.Context(), "routes", "-o", "json", "--token-file", tokenFile); err != nil || strings.Contains(string(routes), `"detail"`) {
			t.Errorf("the role read gets the details of a trouble: %v\n%s", err, routes)
		}

		pages["/dead-letters"+query] = "role doesn't allow"
		pages["/dead-letters/confirm"+query] = "role doesn't allow"
		for path, pattern := range pages {
			b.open(path)
			b.await("main", pattern)
			if source := evaluate[string](b, "document.documentElement.outerHTML"); strings.Contains(source, secretValue) || b.count(`main form[method="post"]`) > 0 {
				t.Errorf("%s shows a record or an action to the role read:\n%s", path, source)
			}
		}
	})

	t.Run("set aside", func(t *testing.T) {
		b := openConsole(t, node.Fleet)
		b.open("/routes/stopped")
		b.activate("#blocking button")
		if text := b.await("#record", secretValue); b.count(".injected") > 0 || !strings.Contains(text, "<img class=injected") {
			t.Errorf("the markup of the blocking record is not text:\n%s", text)
		}

		b.activate("#set-aside")
		b.await("body", "The record is set aside")
		node.awaitRoute(t, "stopped", "it has continued", func(r api.Route) bool { return r.Trouble == nil && r.DeadLettered == 1 })
		node.awaitLetters(t, "stopped", `1 on ""`)
		b.open("/dead-letters?route=stopped")
		b.await("#letters", secretValue)
	})

	t.Run("another origin", func(t *testing.T) {
		b := openConsole(t, node.Fleet)

		// Another port is the same site, so the browser sends the cookie.
		other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `<!doctype html><form method="post" action="%s/pause"><button>Win</button></form>`, html.EscapeString(b.base+routePath))
		}))
		defer other.Close()

		b.load(other.URL)
		b.activate(`form[action$="/pause"] button`)
		b.await("body", "another origin")
		node.awaitRoute(t, route, "it is not paused", func(r api.Route) bool { return r.State == lease.StateDone })
	})
}
