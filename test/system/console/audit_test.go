//go:build servers

package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/security/auth"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestADifferenceShowsEverywhereUntilItIsRepaired(t *testing.T) {
	t.Parallel()
	f := fleettest.New(t, "")
	_, err := auth.CreateUserFile()
	fleettest.Must(t, err)
	f.TTL, f.Args = 0, []string{"--token-file", writeTokens(t, fleettest.UserToken(t)+"\nread viewer "+readToken+"\n")}
	fleettest.Start(t, f, "n1")

	node, server := connectNode(t, f), harness.Postgres(t)
	source, target := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, source, "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders SELECT generate_series(1, 1200); CREATE TABLE users (id int PRIMARY KEY)")

	mqbctl := func(want string, args ...string) string {
		t.Helper()
		out, err := f.Ctl(t.Context(), append(args, source, target)...)
		if text := fmt.Sprint(string(out), err); !strings.Contains(text, want) {
			t.Fatalf("%v lacks %q: %s", args, want, text)
		}

		return string(out)
	}
	await := func(path, want string) {
		t.Helper()
		harness.Eventually(t, patience, func() error {
			if answer := askAll(t, []string{f.Addr("n1")}, []string{"GET " + path}, readToken)[f.Addr("n1")+" GET "+path]; !strings.Contains(answer, want) {
				return fmt.Errorf("%s lacks %q: %s", path, want, answer)
			}

			return nil
		})
	}

	mqbctl("needs a sync that keeps running", "sync", "--verify-every", "1s", "--drain")
	fleettest.Apply(t, f, mqbctl(`max_rate: "2MiB"`, "sync", "--verify-every", "1s", "--max-rate", "2MiB", "--print-config"))

	const labels = `{route="sync",table="public.orders"} `
	await("/metrics", "mqb_sync_table_rows"+labels+"1200")
	await("/metrics", "mqb_sync_table_equal_timestamp_seconds"+labels+"1.")
	await("/routes/sync", "1,200 rows")

	harness.PostgresExec(t, target, "DELETE FROM orders WHERE id = 7")
	await("/metrics", "mqb_sync_table_differs"+labels+"1")
	await("/v1/doctor", "public.orders differs from the source")
	await("/", "degraded")
	t.Log(mqbctl("1 different row", "sync", "status"))
	mqbctl(`"equal_at"`, "sync", "status", "-o", "json")

	b := openConsole(t, f)
	b.load(b.base + "/routes/sync")
	b.await("#tables", "1 different row")
	b.inspect("audit")

	mqbctl("1 repaired", "verify", "--repair", "--max-rate", "2MiB")
	await("/metrics", "mqb_sync_table_differs"+labels+"0")
	node.awaitRoute(t, "sync", "it is healthy", func(r api.Route) bool { return r.Trouble == nil })
}
