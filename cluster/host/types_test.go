package host_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/connectors/memory"
)

// Hazard: the node without the type leads, so nobody lists the partitions. Or it gets some of them.
func TestARouteRunsOnTheNodesThatHaveItsTypes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for i := range 4 {
		write(t, fmt.Sprintf("%s/in%d.jsonl", dir, i), "{}\n")
	}

	config := member(t, dir, "a-stock")
	stock := start(t, config)
	ofStock, err := client.New(stock.Address(), config.Access)
	must(t, err)
	defer ofStock.Close()
	eventually(t, "the stock node leads", func() bool {
		v, err := ofStock.Nodes(t.Context())
		return err == nil && len(v.Nodes) == 1 && v.Nodes[0].Scheduler
	})

	ledger := file.Type()
	ledger.Name = "ledger"
	config = member(t, dir, "custom", stock.Address())
	config.Registry = connectors.NewRegistry([]connectors.Type{file.Type(), memory.Type(), ledger}, nil)
	custom := start(t, config)
	apply(t, custom, `
copy:
  exit_on_empty: true
  shared_storage: true
  input: {file: {path: "%[1]s/in*.jsonl"}}
  output: {ledger: {path: "%[1]s/out", name_by: source_position}}
`, dir)
	must(t, custom.Wait(patient(t), "copy"))
	if got := countLines(t, dir+"/out/part*"); got != 4 {
		t.Errorf("%d records", got)
	}

	// Each node lists its own disk, but the stock node can't.
	apply(t, custom, `
local: {exit_on_empty: true, input: {ledger: {path: "%[1]s/in0.jsonl"}}, output: {ledger: {path: "%[1]s/local"}}}
`, dir)
	must(t, custom.Wait(patient(t), "local"))

	eventually(t, "the stock node says what it lacks", func() bool {
		var v api.Leases
		v, err = ofStock.Leases(t.Context(), "")
		return err == nil && len(v.Problems) == 2 && strings.Contains(v.Problems[0].Error, "a-stock: read spec: this node lacks a type") &&
			strings.Contains(v.Problems[0].Error, "output.ledger")
	})
	_, err = ofStock.Route(t.Context(), "copy")
	must(t, err)
}
