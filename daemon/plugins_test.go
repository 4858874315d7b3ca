//go:build servers

package daemon

import (
	"bytes"
	"strings"
	"testing"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/connectors/memory"
)

// withLedger is a variable that makes the test binary run as an mqbd with the endpoint ledger.
const withLedger = "MQBD_TEST_WITH_LEDGER"

func renamedMemory(name string) mqb.Plugin {
	endpoint := memory.Type()
	endpoint.Name = name
	return mqb.Advanced(endpoint)
}

func TestPluginsStandBesideTheBuiltInTypes(t *testing.T) {
	t.Parallel()
	p := startNode(t, t.TempDir(), []string{withLedger + "=1"}, "--listen", "127.0.0.1:0")
	p.waitForLine(t, "this node is the scheduler")
	result, err := p.Apply(t.Context(), api.File{Text: "books: {input: {memory: a}, output: {ledger: b}}"}, "", false)
	if err != nil || len(result.Routes) != 1 || result.Routes[0].Outcome != "created" {
		t.Fatalf("got %+v, %v", result, err)
	}
}

func TestAPluginCannotReplaceABuiltInType(t *testing.T) {
	t.Parallel()
	var out, errOut bytes.Buffer
	code := execute([]string{"--listen", "127.0.0.1:0", "--data-dir", t.TempDir()}, &out, &errOut, renamedMemory("kafka"))
	if code != 1 || !strings.Contains(errOut.String(), "kafka") {
		t.Errorf("exit %d: %s", code, errOut.String())
	}
}
