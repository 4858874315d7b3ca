package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/memory"
)

// startCustomNode starts a node that also has the endpoint ledger, and returns the flags to reach it.
func startCustomNode(t *testing.T) []string {
	t.Helper()
	ledger := memory.Type()
	ledger.Name = "ledger"
	config := host.Config{
		Registry: builtin.Registry().With([]connectors.Type{ledger}, nil), DataDir: t.TempDir(), Listen: "127.0.0.1:0", Log: slog.New(slog.DiscardHandler),
	}
	config.Access.TokenFile = filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(config.Access.TokenFile, []byte(strings.Repeat("0123456789abcdef", 4)), 0o600); err != nil {
		t.Fatal(err)
	}

	node, err := host.Start(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = node.Close() })
	return []string{"--server", node.Address(), "--token-file", config.Access.TokenFile}
}

func TestTheNodeDecidesAboutTypesThatMqbctlLacks(t *testing.T) {
	t.Setenv("LEDGER_TOPIC", "books")
	t.Setenv("MQBCTL_SERVER", "")
	toNode := startCustomNode(t)
	noNode := []string{"--server", toNode[1], "--token-file", filepath.Join(t.TempDir(), "none")}
	const file = "pay:\n  input: {memory: in}\n  output: {ledger: {topic: \"${LEDGER_TOPIC}\"}}\n"
	for _, c := range []struct {
		command, text string
		flags         []string
		code          int
		says          []string
	}{
		{"validate -", file, nil, 3, []string{"stdin:3:12: route pay: output.ledger: unknown endpoint", "add --server"}},
		{"validate -", file, toNode, 0, []string{"pay", "at-"}},
		{"validate - --connect", file, toNode, 2, []string{"cannot connect with types"}},
		{"explain -", file, toNode, 0, []string{"steps: memory", "ledger"}},
		{"apply -", file, noNode, 3, []string{"stdin:3:12: route pay: output.ledger: unknown endpoint", "asking one failed"}},
		{"apply -", strings.Replace(file, "ledger", "ledgre", 1), toNode, 3, []string{"stdin:3:12:", `did you mean "ledger"`}},
		{"apply -", strings.Replace(file, "topic", "topci", 1), toNode, 3, []string{"stdin:3:21:", `did you mean "topic"`}},
		{"apply -", strings.Replace(file, "LEDGER_TOPIC", "LEDGER_UNSET", 1), toNode, 3, []string{"variable LEDGER_UNSET is not set"}},
		{"validate -", "r: {input: {memory: a}, handler: {score: {}}, output: {memory: b}}", nil, 3, []string{"unknown handler", "add --server"}},
		{"validate -", "r: {input: {memory: a, middlewares: [score: {}]}, output: {memory: b}}", nil, 3, []string{"unknown step", "add --server"}},
		{"apply -", file, toNode, 0, []string{"created"}},
		{"routes", "", toNode, 0, []string{"ledger"}},
		{"routes pay", "", toNode, 0, []string{"books"}},
	} {
		got := mqbctl(t, c.text, append(strings.Fields(c.command), c.flags...)...)
		for _, says := range c.says {
			if got.code != c.code || !strings.Contains(got.out+got.err, says) {
				t.Errorf("%s: want exit %d and %q, got %+v", c.command, c.code, says, got)
			}
		}
	}
}
