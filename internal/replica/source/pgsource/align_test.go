package pgsource

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

// drawVersions adds, renames and drops columns, with few names.
func drawVersions(random *rand.Rand, drops bool) []postgres.Storage {
	versions := []postgres.Storage{{LastNumber: 3, Attributes: []postgres.StoredColumn{{Number: 1, Name: "a"}, {Number: 2, Name: "b"}, {Number: 3, Name: "c"}}}}
	for writer := uint32(1); writer < 8; writer++ {
		next := versions[len(versions)-1]
		next.Attributes = slices.Clone(next.Attributes)
		name, at := string(rune('a'+random.IntN(6))), random.IntN(len(next.Attributes))
		switch step := random.IntN(3); {
		case step == 0 && drops && len(next.Attributes) > 1:
			next.Attributes = slices.Delete(next.Attributes, at, at+1)
		case slices.ContainsFunc(next.Attributes, func(column postgres.StoredColumn) bool { return column.Name == name }):
		case step == 1:
			next.Attributes[at].Name, next.Attributes[at].Writer = name, writer
		default:
			next.LastNumber++
			next.Attributes = append(next.Attributes, postgres.StoredColumn{Number: next.LastNumber, Name: name, Writer: writer})
		}

		versions = append(versions, next)
	}

	return versions
}

func TestLoggedColumnsGetTheirOwnNumbersOrNone(t *testing.T) {
	t.Parallel()
	for seed := range uint64(5000) {
		drops := seed%4 > 0
		versions := drawVersions(rand.New(rand.NewPCG(seed, 0)), drops)
		latest := &versions[len(versions)-1]
		for _, version := range versions {
			numbers, ok := align(findCandidates(&versions[0], latest), lists.Map(version.Attributes, func(column postgres.StoredColumn) string { return column.Name }))

			// TestDroppedColumnsCanLeaveLoggedOnesWithoutNumbers pins both excuses for drops.
			if !ok && !drops {
				t.Fatalf("seed %d: no proof, although no column was dropped", seed)
			}

			for i, number := range numbers {
				if want := version.Attributes[i].Number; number != want && (number != 0 || latest.Find(want) != nil) {
					t.Fatalf("seed %d: %v got the numbers %v", seed, version.Attributes, numbers)
				}
			}
		}
	}
}

// The table had the columns id, a and b. The log has the names id and x.
func TestDroppedColumnsCanLeaveLoggedOnesWithoutNumbers(t *testing.T) {
	t.Parallel()
	id := postgres.StoredColumn{Number: 1, Name: "id"}
	base := &postgres.Storage{LastNumber: 3, Attributes: []postgres.StoredColumn{id, {Number: 2, Name: "a"}, {Number: 3, Name: "b"}}}

	for name, test := range map[string]struct {
		latest postgres.Storage
		want   []int // nil if there is no proof
	}{
		"both are dropped":           {postgres.Storage{LastNumber: 3, Attributes: []postgres.StoredColumn{id}}, []int{1, 0}},
		"a new column replaces both": {postgres.Storage{LastNumber: 4, Attributes: []postgres.StoredColumn{id, {Number: 4, Name: "x", Writer: 1}}}, nil},
	} {
		if got, ok := align(findCandidates(base, &test.latest), []string{"id", "x"}); !slices.Equal(got, test.want) || ok != (test.want != nil) {
			t.Errorf("%s: got %v and %t, want %v", name, got, ok, test.want)
		}
	}
}

func FuzzParseBound(f *testing.F) {
	f.Add("a', NULL, 'b")
	f.Add("FOR VALUES FROM (MINVALUE) TO ('-1')")
	table := &db.Table{Columns: []db.Column{{Column: message.Column{Name: "c", Type: message.TypeText}}}}
	f.Fuzz(func(t *testing.T, text string) {
		parseBound(table, postgres.Bound{Column: "c", Text: text})

		got, ok := parseBound(table, postgres.Bound{Column: "c", Text: "FOR VALUES IN ('" + strings.ReplaceAll(text, "'", "''") + "', NULL)"})
		if !ok || len(got.Values) != 2 || string(got.Values[0]) != text || got.Values[0] == nil || got.Values[1] != nil {
			t.Errorf("got %q, %v", got.Values, ok)
		}
	})
}
