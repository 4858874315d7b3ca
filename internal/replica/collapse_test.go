package replica

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/inbox"
	"github.com/mqbridge/mqb/message"
)

// model is a table as a list of rows.
type model struct {
	to   *destination
	rows [][3]string
}

func newModel(name string, key []int) *model {
	return &model{to: &destination{Placement: db.Placement{Name: db.Name{Table: name}, From: &db.Table{Key: key, Columns: make([]db.Column, 3)}}}}
}

func rowOf(values [3]string) db.Row {
	return db.Row{[]byte(values[0]), []byte(values[1]), []byte(values[2])}
}

func (m *model) find(row db.Row) int {
	return slices.IndexFunc(m.rows, func(other [3]string) bool { return isSameRow(m.to.From.Key, rowOf(other), row) })
}

// change makes a random change that the rows allow. No key moves, since a collapser takes no moves:
// TestPostgresChangesOfEachKindAreApplied pins those.
func (m *model) change(random *rand.Rand) write {
	values := [3]string{fmt.Sprint(random.IntN(6)), fmt.Sprint(random.IntN(2)), fmt.Sprint(random.IntN(2))}
	hasKey := len(m.to.From.Key) > 0
	at := m.find(rowOf(values))
	switch chance := random.IntN(40); {
	case chance == 0:
		m.rows = nil
		return write{to: m.to, op: message.OpTruncate}
	case at < 0 || !hasKey && chance < 10:
		m.rows = append(m.rows, values)
		return write{to: m.to, op: message.OpInsert, new: rowOf(values)}
	case chance < 20:
		m.rows = slices.Delete(m.rows, at, at+1)
		return write{to: m.to, op: message.OpDelete, old: rowOf(values)}
	case !hasKey:
		m.rows[at][2] = fmt.Sprint(random.IntN(2))
		return write{to: m.to, op: message.OpUpdate, old: rowOf(values), new: rowOf(m.rows[at])}
	}

	row := rowOf(values)
	for column := 1; column < 3; column++ {
		if random.IntN(2) == 0 {
			row[column] = db.Unchanged()
		} else {
			m.rows[at][column] = values[column]
		}
	}

	return write{to: m.to, op: message.OpUpdate, new: row}
}

func (m *model) apply(t *testing.T, set *db.Set) {
	if set.Truncate {
		m.rows = nil
	}

	keys := map[string]bool{}
	for _, row := range slices.Concat(set.Deletes, set.Patches, set.Updates, set.Inserts) {
		if len(m.to.From.Key) > 0 && keys[string(row[0])] {
			t.Fatalf("key %s occurs twice in a set", row[0])
		}

		keys[string(row[0])] = true
	}

	for _, row := range set.Deletes {
		if at := m.find(row); at >= 0 {
			m.rows = slices.Delete(m.rows, at, at+1)
		}
	}

	for _, row := range slices.Concat(set.Patches, set.Updates, set.Inserts) {
		at := m.find(row)
		if at < 0 || len(m.to.From.Key) == 0 {
			at, m.rows = len(m.rows), append(m.rows, [3]string{})
		}

		for column, value := range row {
			if !db.IsUnchanged(value) {
				m.rows[at][column] = string(value)
			}
		}
	}
}

func (m *model) counts() map[[3]string]int {
	counts := map[[3]string]int{}
	for _, row := range m.rows {
		counts[row]++
	}

	return counts
}

func TestCollapsedChangesHaveTheEffectOfAllInTheirOrder(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	sources := []*model{newModel("a", []int{0}), newModel("b", []int{0}), newModel("log", nil)}
	targets := map[string]*model{"a": newModel("a", []int{0}), "b": newModel("b", []int{0}), "log": newModel("log", nil)}
	var c collapser
	for round := range 3000 {
		writes := make([]write, 1+random.IntN(60))
		for i := range writes {
			writes[i] = sources[random.IntN(len(sources))].change(random)
		}

		for _, set := range c.collapse(writes) {
			targets[set.Name.Table].apply(t, set)
		}

		for _, source := range sources {
			if target := targets[source.to.Name.Table]; !maps.Equal(source.counts(), target.counts()) {
				t.Fatalf("round %d, table %s: the target has %v, and the source %v", round, source.to.Name, target.rows, source.rows)
			}
		}
	}
}

func TestReadingAndCollapsingAllocateNothing(t *testing.T) {
	table := newModel("a", []int{0})
	rows := make([]db.Row, 1000)
	for i := range rows {
		rows[i] = rowOf([3]string{fmt.Sprint(i % 700), "x", "y"})
	}

	var c collapser
	var kept inbox.Chunk
	writes := make([]write, len(rows))
	round := func() {
		kept.Reset()
		for i, row := range rows {
			writes[i] = write{to: table.to, op: message.OpUpdate, new: kept.Keep(row)}
		}

		if sets := c.collapse(writes); len(sets[0].Updates) != 700 {
			t.Fatalf("%d updates are left, want 700", len(sets[0].Updates))
		}
	}
	round()
	if allocations := testing.AllocsPerRun(10, round); allocations > 0 {
		t.Errorf("%v allocations for %d rows", allocations, len(rows))
	}
}
