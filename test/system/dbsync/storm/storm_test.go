//go:build servers

// Package storm tests the promise of a sync on three real nodes: whatever is killed or frozen, a reader of the
// target sees only states that the source had at one commit.
package storm

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) {
	harness.RunAtOnce(3)
	harness.Main(m)
}

// patience bounds each wait.
const patience = 3 * time.Minute

// size says how large a storm is. make soak sets the variables.
type size struct {
	strikes int
	// rate is the number of transactions each second.
	rate int
	// branches have accountsPerBranch accounts each, which is one range of the first copy.
	branches int
	// reads is how many reads must see progress after each step.
	reads int
}

func readNumber(t testing.TB, variable string, small int) int {
	text := os.Getenv(variable)
	if text == "" {
		return small
	}

	number, err := strconv.Atoi(text)
	fleettest.Must(t, err)
	return number
}

func readSize(t *testing.T, branches int) size {
	read := func(variable string, small int) int { return readNumber(t, variable, small) }
	return size{strikes: read("MQB_SYNC_STRIKES", 3), rate: read("MQB_SYNC_RATE", 50), branches: read("MQB_SYNC_BRANCHES", branches), reads: read("MQB_SYNC_READS", 3)}
}

func TestPgbenchStaysBalancedInAStorm(t *testing.T) {
	s := newStorm(t, 2)
	s.bank = newPgbench(t, s.size, false)
	s.run(planStrikes(s.strikes, afterRange+kill, afterReveal+freeze))
}

// An ordinary role can't switch foreign keys off, so they check each write of the sync.
//
//tier:soak
func TestPgbenchStaysBalancedWithForeignKeysInTheTargetInAStorm(t *testing.T) {
	s := newStorm(t, 1)
	s.bank = newPgbench(t, s.size, true)
	s.to = newOwnedDatabase(t, s.target, "")
	initializePgbench(t, s.target, s.to, "--init-steps=tpf")

	// Tables that exist are filled, and not revealed.
	s.run(planStrikes(s.strikes, afterRange+freeze))
}

//tier:soak
func TestABankInMySQLStaysBalancedInAStorm(t *testing.T) {
	s := newStorm(t, 1)
	s.bank = newMySQLBank(t, s.size)
	s.run(planStrikes(s.strikes, afterRange+kill, afterReveal+freeze))
}

const accountsPerBranch = 100_000

// bank is a source under load. Each transaction adds the same amount to a row of each table, and a row to the
// history. The number of accounts stays the same.
type bank interface {
	url() string
	// tables returns the accounts, the tellers, the branches, the history and the table of addTable.
	tables() [5]table

	startLoad()
	// stopLoad returns when the last transaction has ended.
	stopLoad()
	// crash kills the server and starts it again. The load continues.
	crash()
	// addColumn gives the accounts a column with a default.
	addColumn()
	// addTable creates a table that has the same sum as the others from its first moment.
	addTable()

	// transactions counts the rows of the history.
	transactions() int64
	// checksum returns what postgresChecksum returns for equal rows.
	checksum(table) string
}

// table is a table of a bank, with the column that is summed, and the list of all columns at the end.
type table struct{ name, amount, columns string }

func postgresChecksum(t testing.TB, url string, of table) string {
	return harness.PostgresValue[string](t, url, fmt.Sprintf(`SELECT count(*) || ' rows, sum ' ||
		sum(('x' || left(encode(sha256(convert_to(concat_ws('|', %s), 'UTF8')), 'hex'), 8))::bit(32)::int8) FROM %s`, of.columns, of.name))
}

// storm is a route from a bank to PostgreSQL.
type storm struct {
	size
	t      *testing.T
	bank   bank
	target *harness.PostgresServer
	// to is the URL of the target's database.
	to     string
	fleet  *fleet.Fleet
	reader *reader

	// inputKeys follow the URL of the route's input.
	inputKeys string
	// orders is the directory of the strikes at hooks that are still to come.
	orders string
	// hooksFired counts the strikes at hooks that were handled, and struck all strikes.
	hooksFired, struck int
}

// newStorm takes the number of branches for make test-all.
func newStorm(t *testing.T, branches int) *storm {
	t.Parallel()
	s := &storm{size: readSize(t, branches), t: t, fleet: fleettest.New(t, fleettest.Hooks), target: harness.StartPostgres(t), orders: t.TempDir()}
	s.to = s.target.NewDatabase(t)
	s.fleet.Env = []string{"MQB_HOOK_DIR=" + s.orders, "MQB_HOOK_FILE=" + s.hookLog()}
	for _, node := range nodes {
		fleettest.Must(t, s.fleet.Start(node))
	}

	return s
}

func (s *storm) run(plan strikePlan) {
	s.reader = startReader(s.t, s.to, s.bank.tables(), int64(s.branches)*accountsPerBranch)
	s.awaitNodes()
	s.bank.startLoad()
	started := time.Now()

	s.strikeDuring(s.apply, plan.firstCopy)
	s.awaitProgress("the first copy")

	half := (len(plan.following) + 1) / 2
	for i, strike := range plan.following[:half] {
		if i == 0 {
			s.strikeFollower(strike, s.bank.addColumn) // so that the next owner finds both versions in the log
		} else {
			s.strikeFollower(strike, func() {})
		}
	}

	crashed := time.Now()
	s.bank.crash()
	down := time.Since(crashed)
	s.awaitProgress("a crash of the source")

	s.strikeDuring(s.bank.addTable, plan.newTable)
	s.await("the new table", s.reader.hasSeenNewTable)
	s.awaitProgress("the new table")

	s.target.Kill()
	s.target.Restart(s.t)
	s.awaitProgress("a crash of the target")

	for _, strike := range plan.following[half:] {
		s.strikeFollower(strike, func() {})
	}

	s.bank.stopLoad()
	s.checkEnd(time.Since(started) - down)
}

func (s *storm) apply() {
	// With two connections, a strike after the first range finds some that have not begun.
	fleettest.Apply(s.t, s.fleet, fmt.Sprintf(`routes:
  bank:
    input:
      sync: {url: %q%s}
    output:
      sync: {url: %q, connections: 2}
`, s.bank.url(), s.inputKeys, s.to))
}

// await waits for a condition, and ends the test as soon as the reader has seen a wrong state.
func (s *storm) await(what string, check func() error) {
	s.t.Helper()
	harness.Eventually(s.t, patience, func() error {
		fleettest.Must(s.t, s.reader.seen().err)
		if err := check(); err != nil {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}

		return nil
	})
}

func (s *storm) awaitNodes() {
	s.t.Helper()
	s.await("all nodes", func() error { return s.fleet.Voters(s.t.Context(), len(nodes)) })
}

// awaitProgress waits until the reader has seen a transaction that began after a step, and enough different states.
func (s *storm) awaitProgress(step string) {
	s.t.Helper()
	before, transactions := s.reader.seen(), s.bank.transactions()
	s.await("progress after "+step, func() error {
		if now := s.reader.seen(); now.transactions <= transactions || now.advances < before.advances+s.reads {
			return fmt.Errorf("%d reads saw progress; the target has %d transactions, and the source had %d", now.advances-before.advances, now.transactions, transactions)
		}

		return nil
	})
	s.t.Logf("%s: the target follows after %s", time.Now().Format(time.TimeOnly), step)
}

func (s *storm) checkEnd(loaded time.Duration) {
	transactions := s.bank.transactions()
	s.await("the last transaction", func() error {
		if seen := s.reader.seen().transactions; seen != transactions {
			return fmt.Errorf("the target has %d transactions of %d", seen, transactions)
		}

		return nil
	})

	s.reader.stop()
	seen := s.reader.seen()
	fleettest.Must(s.t, seen.err)

	for _, table := range s.bank.tables() {
		if got, want := postgresChecksum(s.t, s.to, table), s.bank.checksum(table); got != want {
			s.t.Errorf("%s of the target has %s, want %s", table.name, got, want)
		}
	}

	if out, err := fleet.Run(s.t.Context(), filepath.Join(s.fleet.Bin, "mqbctl"), "verify", s.bank.url(), s.to); err != nil {
		s.t.Errorf("%v\n%s", err, out)
	}

	s.t.Logf("%d transactions in the %.0f s that the source was up (%.0f a second), %d kills and freezes, %d balanced reads, of which %d saw progress",
		transactions, loaded.Seconds(), float64(transactions)/loaded.Seconds(), s.struck, seen.reads, seen.advances)
}
