package main

import (
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/test/harness"
)

// letterNode runs a mendedRoute. It has a token for each role, and logs to DIR/log.
type letterNode struct {
	*host.Node
	route  *mendedRoute
	tokens string // a directory with a file for each role
}

func startLetterNode(r *mendedRoute) letterNode {
	n := letterNode{route: r, tokens: r.TempDir()}
	files := map[string]string{}
	for i, role := range []string{"admin", "operate", "read"} {
		files[role] = strings.Repeat(fmt.Sprint(i, "123456789abcdef"), 4)
		files["all"] += role + " " + role + " " + files[role] + "\n"
	}

	for name, text := range files {
		if err := os.WriteFile(n.tokens+"/"+name, []byte(text), 0o600); err != nil {
			r.Fatal(err)
		}
	}

	log, err := os.Create(r.path("log"))
	if err != nil {
		r.Fatal(err)
	}

	config := host.Config{
		Registry: builtin.Registry(), DataDir: r.TempDir(), Listen: "127.0.0.1:0", LeaseTTL: time.Minute,
		Limits: &host.Limits{FileRoots: []string{r.dir}}, Log: slog.New(slog.NewTextHandler(log, nil)),
	}
	config.Access.TokenFile = n.tokens + "/all"
	if n.Node, err = host.Start(r.Context(), config); err != nil {
		r.Fatal(err)
	}

	r.Cleanup(func() { _, _ = n.Close(), log.Close() })
	return n
}

func (n letterNode) apply() {
	if _, err := n.Apply(n.route.Context(), []byte(n.route.read("r.yaml")), catalog.ApplyOptions{}); err != nil {
		n.route.Fatal(err)
	}
}

func (n letterNode) dlq(role string, args ...string) result {
	return mqbctl(n.route.T, "", append([]string{"--server", n.Address(), "--token-file", n.tokens + "/" + role, "dlq"}, args...)...)
}

func TestRolesAndTheAuditLogApplyToDeadLetters(t *testing.T) {
	t.Setenv("EDITOR", "sed -i /^{/s/1/7/")
	r := newMendedRoute(t, numbered(1, 3))
	r.refuse("a", "new.n < 5", "no")
	r.define("", toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
	node := startLetterNode(r)
	node.apply()
	eventually(t, "the dlq has both records", func() bool { return strings.Contains(node.dlq("operate", "list", "r").out, "\n2 dead letters in") })

	wantResult(t, node.dlq("read", "show", "r"), 5, "this needs operate")
	wantResult(t, node.dlq("read", "replay", "r"), 5, "this needs operate")
	wantResult(t, node.dlq("read", "purge", "r", "--yes"), 5, "this needs operate")
	wantResult(t, node.dlq("operate", "purge", "r", "--yes"), 5, "this needs admin")
	refused := wantResult(t, node.dlq("operate", "replay", "r", "--edit"), 5, "this needs admin")
	if _, path, _ := strings.Cut(refused.err, "your edits are in "); os.Remove(strings.TrimSpace(path)) != nil {
		t.Errorf("the edits are lost: %s", refused.err)
	}

	wantResult(t, node.dlq("admin", "replay", "r", "--edit", "--filter", "n == 1"), 0, "\n1 dead letter replayed")
	wantResult(t, node.dlq("admin", "purge", "r", "--yes"), 0, "\n1 dead letter removed")
	r.wantRows("a", "7")
	eventually(t, "the audit log has the purge", func() bool { return strings.Contains(r.read("log"), `dlq/purge" status=200 letters=1`) })
}

//tier:all
func TestLettersThatARouteWritesDuringReplaysAndPurgesAreKept(t *testing.T) {
	t.Parallel()
	const records = 600
	r := newMendedRoute(t, numbered(0, records))
	r.refuse("a", "0", "")
	node := startLetterNode(r)

	// The transform refuses each record, and each letter is a write of its own. The replays skip the transform.
	r.write("r.yaml", `r: {batch_size: 1, exit_on_empty: true, input: {file: {path: DIR/in, format: raw}, middlewares: [{transform: {expression: "{n: upper(n)}"}}]},
  output: {fanout: [{`+toColumns("a")+`}], middlewares: [`+dlqTo(letterFile)+`]}}`)
	node.apply()

	ended := make(chan error, 1)
	go func() { ended <- node.Wait(t.Context(), "r") }()

	purged := 0
	for isLast := false; !isLast; {
		isLast = len(ended) > 0
		wantResult(t, node.dlq("operate", "replay", "r", "--at", "output", "--filter", "n % 2 == 0"), 0, "replayed")

		n := 0
		_, _ = fmt.Sscan(wantResult(t, node.dlq("admin", "purge", "r", "--yes", "--filter", "n % 2 == 1"), 0, "removed").out, &n)
		purged += n
	}

	rows := harness.SQLiteValue[string](t, r.path("a.db"), "SELECT count(*) || ' ' || count(DISTINCT n) FROM a")
	if err := <-ended; err != nil || rows != fmt.Sprint(records/2, records/2) || purged != records/2 || r.read("dead.jsonl") != "" {
		t.Errorf("%s rows and %d purged letters, want %d of each (%v)\n%s", rows, purged, records/2, err, r.read("log"))
	}
}
