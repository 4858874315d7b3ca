//go:build servers

package scenarios

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/internal/growing"
)

// The log has no checksums, so a node starts with a damaged entry and applies it.
func TestDoctorFindsADamagedRaftLogAndItsAdviceRepairsIt(t *testing.T) {
	t.Parallel()
	cluster := fleettest.New(t, fleettest.Hooks)
	fleettest.Start(t, cluster, "n1", "n2", "n3")
	in, out := growing.CSV(t, cluster.Dir, 1, 20), filepath.Join(cluster.Dir, "out")
	fleettest.Apply(t, cluster, in.Parts("r", out, "roll: {age: 100ms}"))
	fleettest.Apply(t, cluster, in.Parts("unused", filepath.Join(cluster.Dir, "intact"), "enabled: false"))

	awaitState := func(verdict api.Verdict, subject, detail string) {
		t.Helper()
		harness.Eventually(t, time.Minute, func() error {
			var report api.Report
			answer, err := cluster.GetFrom(t.Context(), "n2", "/v1/doctor")
			if err == nil {
				err = json.Unmarshal(answer, &report)
			}

			got := slices.DeleteFunc(report.Checks, func(c api.Check) bool { return c.Check != "raft-state" })
			if err != nil || len(got) != 1 || got[0].Verdict != verdict || got[0].Subject != subject || !strings.Contains(got[0].Detail, detail) {
				return fmt.Errorf("doctor says %+v: %w", got, err)
			}

			return nil
		})
	}
	awaitState(api.VerdictOK, "", "3 members have the same state")

	stop(t, cluster, "n1")
	folder := filepath.Join(cluster.Dir, "n1", "raft")
	log, err := os.ReadFile(filepath.Join(folder, "raft.db"))
	fleettest.Must(t, err)
	fleettest.Must(t, os.WriteFile(filepath.Join(folder, "raft.db"), bytes.ReplaceAll(log, []byte("/intact"), []byte("/broken")), 0o600))
	fleettest.Must(t, cluster.Start("n1"))
	awaitState(api.VerdictFail, "n1", "differs from that of n2, n3")

	stop(t, cluster, "n1")
	fleettest.Must(t, os.Rename(folder, filepath.Join(cluster.Dir, "damaged")))
	fleettest.Must(t, cluster.Start("n1"))
	fleettest.Members(t, cluster, 3)
	awaitState(api.VerdictOK, "", "3 members have the same state")
	in.CheckParts(cluster, "r", out)
}
