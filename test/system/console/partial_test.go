//go:build servers

package console

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestATableThatLosesItsKeyShowsEverywhereUntilItIsFixed(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	_, err := auth.CreateUserFile()
	fleettest.Must(t, err)
	adminToken := fleettest.UserToken(t)
	f.TTL, f.Args = 0, []string{"--token-file", writeTokens(t, adminToken+"\nread viewer "+readToken+"\n")}
	fleettest.Start(t, f, "n1")

	node, server := connectNode(t, f), harness.Postgres(t)
	source, target := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, source, "CREATE TABLE visits (id int PRIMARY KEY); INSERT INTO visits VALUES (1)")
	node.apply(t, "shop", fmt.Sprintf("sync: {url: %q}", source), fmt.Sprintf("sync: {url: %q}", target))

	await := func(token, path, want string) (answer string) {
		t.Helper()
		harness.Eventually(t, patience, func() error {
			if answer = askAll(t, []string{f.Addr("n1")}, []string{"GET " + path}, token)[f.Addr("n1")+" GET "+path]; !strings.Contains(answer, want) {
				return fmt.Errorf("%s lacks %q: %s", path, want, answer)
			}

			return nil
		})
		return answer
	}
	await(adminToken, "/routes/shop", `"state ok">following`)

	harness.PostgresExec(t, source, "ALTER TABLE visits DROP CONSTRAINT visits_pkey")
	node.awaitRoute(t, "shop", "it is degraded", func(r api.Route) bool { return r.Trouble != nil && r.Trouble.Kind == "partial" && !r.Trouble.Stopped })
	await(adminToken, "/routes/shop", "REPLICA IDENTITY FULL;")
	for path, want := range map[string]string{
		"/": "degraded", "/routes/shop": `"state warning">partial`, "/v1/routes/shop/sync": `"partial"`,
		"/v1/doctor": "some changes of public.visits are not synced", "/metrics": `mqb_sync_partial_tables{route="shop"} 1`,
	} {
		if answer := await(readToken, path, want); strings.Contains(answer, "ALTER TABLE") || strings.Contains(answer, "usable key") {
			t.Errorf("%s shows the role read a text of the connector: %s", path, answer)
		}
	}

	if routes, err := f.Ctl(t.Context(), "routes"); err != nil || !strings.Contains(string(routes), "shop: some tables are only partly synced") {
		t.Errorf("%v: %s", err, routes)
	}

	report, err := f.Ctl(t.Context(), "doctor")
	fix := regexp.MustCompile(`in the source, run: (.*)`).FindSubmatch(report)
	if fix == nil {
		t.Fatalf("%v: %s", err, report)
	}

	harness.PostgresExec(t, source, string(fix[1]))
	node.awaitRoute(t, "shop", "it is healthy", func(r api.Route) bool { return r.Trouble == nil })
	await(readToken, "/metrics", `mqb_sync_partial_tables{route="shop"} 0`)
	await(readToken, "/v1/doctor", "none of them partial")
}
