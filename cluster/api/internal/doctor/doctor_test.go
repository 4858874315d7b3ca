package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// newDoctor returns the doctor of node n1, whose coordinator is in memory. Node n2 answers with the given vitals.
func newDoctor(t *testing.T, other wire.Vitals) (*Doctor, *memory.Client) {
	t.Helper()
	client, keys := memory.New(), lease.NewKeys("mqb")
	t.Cleanup(func() { _ = client.Close() })

	routes := catalog.New(catalog.Config{Coordinator: client, Keys: keys, Registry: connectors.NewRegistry([]connectors.Type{file.Type()}, nil)})
	return &Doctor{
		Node: "n1", Catalog: routes, Coordinator: client, Keys: keys, Views: &view.Reader{Catalog: routes, Coordinator: client, Keys: keys},
		Vitals: func(context.Context) wire.Vitals {
			return wire.Vitals{Version: "v2", Lease: lease.Margins{Left: time.Minute}}
		},
		ListNodes: func(context.Context) (map[string]lease.Node, error) {
			return map[string]lease.Node{"n1": {Address: "a", Version: "v2"}, "n2": {Address: "b", Version: "v1"}, "n3": {Address: "c", Version: "v2"}}, nil
		},
		AskVitals: func(context.Context, map[string]lease.Node, time.Duration) (map[string]wire.Vitals, map[string]error) {
			return map[string]wire.Vitals{"n2": other}, map[string]error{"n3": errors.New("connection refused")}
		},
	}, client
}

// expectProblems compares the checks that have not passed, in the order of the report.
func expectProblems(t *testing.T, report wire.Report, want ...string) {
	t.Helper()
	var got []string
	for _, check := range report.Checks {
		if check.Verdict != wire.VerdictOK {
			got = append(got, strings.TrimSpace(fmt.Sprintln(check.Verdict, check.Check, check.Subject)))
		}
	}

	if !slices.Equal(got, want) || report.Failed+report.Warned != len(want) {
		t.Errorf("got %q with %d failures and %d warnings, want %q", got, report.Failed, report.Warned, want)
	}
}

func TestDoctorJudgesWhatEachNodeSays(t *testing.T) {
	t.Parallel()
	doctor, _ := newDoctor(t, wire.Vitals{Time: time.Now().Add(time.Hour), Lease: lease.Margins{Left: time.Minute}, DiskFree: 1 << 20, DiskTotal: 1 << 40})

	expectProblems(t, doctor.Run(t.Context()), "fail scheduler", "fail node n3", "warn clock n2", "warn versions", "fail disk n2")
}

func TestDoctorAsksTheNodesIfTheCoordinatorIsAway(t *testing.T) {
	t.Parallel()
	doctor, client := newDoctor(t, wire.Vitals{})
	client.SetFault(func(string) memory.Fault { return memory.FaultRefuse })
	doctor.AskOutage = func(context.Context) wire.Outage {
		return wire.Outage{LacksCoordinator: true, Nodes: []wire.OutageNode{{Name: "n1", State: wire.OutageContinues}, {Name: "n2", State: wire.OutageUnknown}}}
	}

	expectProblems(t, doctor.Run(t.Context()), "fail coordinator", "fail outage", "warn outage n1", "fail outage n2")
}
