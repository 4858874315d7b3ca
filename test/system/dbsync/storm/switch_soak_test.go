//go:build servers && soak

package storm

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// bankOfSwitch is pgbench with two servers. Its clients end at their first error, and log each acknowledged commit.
type bankOfSwitch struct {
	t            testing.TB
	pgbench, dir string
	rate, runs   int
}

func TestASwitchPausesPgbenchBriefly(t *testing.T) { switchUnderPgbench(t, accountsPerBranch) }

func BenchmarkPauseOfASwitch(b *testing.B) {
	for b.Loop() {
		pause := switchUnderPgbench(b, readNumber(b, "MQB_SWITCH_ROWS", 1_000_000))
		b.ReportMetric(pause.Seconds(), "s/pause")
		if pause >= 5*time.Second {
			b.Errorf("a pause of %v is too long", pause)
		}
	}
}

// switchUnderPgbench switches there and back. A pause lasts from the last commit of the clients in one database to
// their first in the other.
func switchUnderPgbench(t testing.TB, rows int) (longestPause time.Duration) {
	dir := t.TempDir()
	harness.BuildPrograms(t, "", dir)

	var servers [2]*harness.PostgresServer
	var apps, syncs [2]string
	for i := range servers {
		servers[i] = harness.StartPostgres(t, "shared_buffers=256MB", "max_wal_size=4GB")
		apps[i] = newOwnedDatabase(t, servers[i], "")
		syncs[i] = strings.Replace(apps[i], "//app@", "//mqb@", 1)
		harness.PostgresExec(t, servers[i].URL("bank"), "CREATE ROLE mqb LOGIN REPLICATION; GRANT app TO mqb")
	}

	harness.PostgresExec(t, servers[0].URL("bank"), "GRANT SET ON PARAMETER session_replication_role TO mqb")
	b := &bankOfSwitch{t: t, pgbench: servers[0].Program("pgbench"), dir: dir, rate: readNumber(t, "MQB_SWITCH_RATE", 500)}
	initializePgbench(t, servers[0], apps[0], "--foreign-keys", "--scale="+strconv.Itoa(max(1, rows/100_000)))
	fleettest.Must(t, b.mqbctl("sync", syncs[0], syncs[1], "--schema", "full", "--set-replica-identity", "--drain").Wait())

	load := b.startLoad(apps[0], "--time=86400")
	load = b.move(load, apps[1], "--time=86400", syncs[0], syncs[1], "--reverse")
	load = b.move(load, apps[0], "--time=3", syncs[1], syncs[0])
	fleettest.Must(t, load.Wait())

	commits := [][]time.Time{b.readCommits(0), b.readCommits(1), b.readCommits(2)}
	for i, way := range []string{"there", "back"} {
		pause := commits[i+1][0].Sub(commits[i][len(commits[i])-1])
		t.Logf("%d rows, %s: a pause of %.2f s; before it, %d commits with gaps of up to %.2f s", rows, way, pause.Seconds(), len(commits[i]), longestGap(commits[i]).Seconds())
		longestPause = max(longestPause, pause)
	}

	got := harness.PostgresValue[[]int](t, apps[0], `SELECT ARRAY[count(*), count(DISTINCT h), sum(delta) - (SELECT sum(abalance) FROM pgbench_accounts),
		sum(delta) - (SELECT sum(tbalance) FROM pgbench_tellers), sum(delta) - (SELECT sum(bbalance) FROM pgbench_branches)] FROM pgbench_history h`)
	if acked := len(slices.Concat(commits...)); !slices.Equal(got, []int{acked, acked, 0, 0, 0}) {
		t.Errorf("after %d commits, the history has these rows, distinct rows and imbalances: %v", acked, got)
	}

	return longestPause
}

func (b *bankOfSwitch) mqbctl(args ...string) *harness.Process {
	return harness.Start(b.t, harness.Spec{Path: filepath.Join(b.dir, "mqbctl"), Args: args})
}

func (b *bankOfSwitch) logPrefix(run int) string {
	return filepath.Join(b.dir, "run"+strconv.Itoa(run))
}

func (b *bankOfSwitch) startLoad(url, duration string) *harness.Process {
	b.runs++
	return harness.Start(b.t, harness.Spec{Path: b.pgbench, Args: []string{
		"--no-vacuum", "--client=8", "--protocol=prepared", "--rate=" + strconv.Itoa(b.rate), "--log", "--log-prefix=" + b.logPrefix(b.runs-1), duration, url,
	}})
}

// move switches, and starts the next clients as soon as the command says so.
func (b *bankOfSwitch) move(load *harness.Process, url, duration string, args ...string) *harness.Process {
	began, switching := time.Now(), b.mqbctl(append([]string{"sync", "switch"}, args...)...)
	for range wait.Poll(b.t.Context(), 5*time.Millisecond) {
		if hasEnded := wait.IsClosed(switching.Done()); strings.Contains(switching.Log(), "the target is ready") {
			break
		} else if hasEnded {
			b.t.Fatal("the switch has failed")
		}
	}

	next := b.startLoad(url, duration)
	fleettest.Must(b.t, switching.Wait())
	b.t.Logf("the command took %.0f s:\n%s", time.Since(began).Seconds(), switching.Log())

	if !wait.Finished(func() { _ = load.Wait() }, patience) {
		b.t.Fatal("the fence has not stopped the clients")
	}

	return next
}

func (b *bankOfSwitch) readCommits(run int) (commits []time.Time) {
	files, _ := filepath.Glob(b.logPrefix(run) + ".*")
	log, err := os.ReadFile(files[0])
	fleettest.Must(b.t, err)

	for line := range strings.Lines(string(log)) {
		var other, seconds, micros int64
		_, err := fmt.Sscan(line, &other, &other, &other, &other, &seconds, &micros)
		fleettest.Must(b.t, err)
		commits = append(commits, time.Unix(seconds, 1000*micros))
	}

	return commits
}

func longestGap(commits []time.Time) (longest time.Duration) {
	for i := 1; i < len(commits); i++ {
		longest = max(longest, commits[i].Sub(commits[i-1]))
	}

	return longest
}
