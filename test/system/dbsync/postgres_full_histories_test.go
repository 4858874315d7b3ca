//go:build servers

package dbsync

import (
	"cmp"
	_ "embed"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/pgschema"
)

// fullMigrations has one on each line. @t is a table, @c a column, @i a small number and @n a new one.
//
//go:embed testdata/full_migrations.sql
var fullMigrations string

var fullWrites = []string{
	"INSERT INTO customers (mail, name) VALUES ('@n@example.com', 'n@n')", "UPDATE customers SET name = 'n@n'", "DELETE FROM customers WHERE id = @i + 2",
	"INSERT INTO orders (customer, total) SELECT max(id), @i FROM customers", "INSERT INTO visits (id, day) VALUES (@n, '2019-01-01'::date + 300 * @i)",
	"INSERT INTO @t (id) VALUES (@n)", "INSERT INTO t@i (id) VALUES (@n)", "UPDATE @t SET @c = '@i'", "INSERT INTO locks VALUES ('@n')", "UPDATE visits SET day = day - 400",
}

// MQB_FULL_SEEDS is a range such as 1-100.
//
//tier:soak
func TestFullSchemaAfterGeneratedHistories(t *testing.T) {
	t.Parallel()
	var first, last uint64
	if _, err := fmt.Sscanf(cmp.Or(os.Getenv("MQB_FULL_SEEDS"), "1-3"), "%d-%d", &first, &last); err != nil {
		t.Fatal(err)
	}

	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			playFullHistory(t, seed)
		})
	}
}

// playFullHistory takes turns: a plain move, one with interrupted handovers, and one into tables from pg_dump.
func playFullHistory(t *testing.T, seed uint64) {
	h := &fullHistory{fullMove: newFullMove(t, pgschema.Application), random: rand.New(rand.NewPCG(seed, 0)), serial: 100}
	h.play(15)
	isInterrupted, isPrecreated := seed%3 == 2, seed%3 == 0
	if isPrecreated {
		h.admin.inTarget(h.dump(h.admin.SourceURL, "--schema-only"))

		// All databases share the row of this right, and concurrent grants fail.
		h.admin.inTarget(h.roles.Replace("LOCK pg_parameter_acl IN EXCLUSIVE MODE; GRANT SET ON PARAMETER session_replication_role TO @mqb"))
		h.keepsShapes = true
	}

	h.sync()
	for range 2 {
		h.play(15)
		if !isInterrupted {
			h.sync()
			continue
		}

		stepsLeft := h.random.IntN(150)
		t.Log("a handover ends after at most", stepsLeft, "steps")
		if !h.interrupt(func(step string) bool {
			stepsLeft--
			return stepsLeft < 0 || strings.HasPrefix(step, `CREATE TRIGGER "watch"`)
		}) {
			h.finish()
			return
		}

		h.wantInTarget("SELECT count(*) FROM pg_index WHERE indisprimary AND NOT indisvalid", "0")
		h.keepsShapes = true
	}

	h.play(8)
	h.finish()
}

type fullHistory struct {
	*fullMove
	random *rand.Rand
	serial int
	// keepsShapes leaves out the migrations for which a sync asks for help if the target's tables have their full definitions.
	// TestMigrationsThatReshapeAUsersTable and TestAReplacedColumnThatIsInheritedIsRefusedWithAWayOut pin that.
	keepsShapes bool
}

// play draws migrations until the source has accepted enough, with writes between them.
func (h *fullHistory) play(count int) {
	conn := harness.PostgresConnect(h.t, h.admin.SourceURL)
	defer conn.Close(h.t.Context())

	try := func(templates []string) bool {
		sql := h.draw(templates)
		freesInheritedName := strings.Contains(sql, "events DROP c")
		if h.keepsShapes && (strings.HasSuffix(sql, "-- reshapes") || freesInheritedName) {
			return false
		}

		_, err := conn.Exec(h.t.Context(), h.roles.Replace("SET ROLE @app; "+sql))
		if err == nil {
			h.t.Log(sql)
		}

		return err == nil
	}

	for migrations := strings.Split(strings.TrimSpace(fullMigrations), "\n"); count > 0; {
		if try(migrations) {
			try(fullWrites)
			count--
		}
	}

	h.t.Log("--")
}

func (h *fullHistory) draw(templates []string) string {
	pick := func(options ...string) string { return options[h.random.IntN(len(options))] }
	h.serial++
	return strings.NewReplacer(
		"@t", pick("customers", "orders", "visits", "events", "old_events", `"Back Office"."Notes"`, "t0", "t1", "t0", "t1"),
		"@c", pick("c0", "c1"), "@i", pick("0", "1"), "@n", strconv.Itoa(h.serial),
	).Replace(pick(templates...))
}
