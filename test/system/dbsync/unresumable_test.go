//go:build servers

package dbsync

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
)

//tier:soak
func TestPostgresCopyIsUnresumableOnlyWithATableWithoutAKey(t *testing.T) {
	t.Parallel()
	for table, want := range map[string][]bool{
		"CREATE TABLE t (n int PRIMARY KEY)":                          nil,
		"CREATE TABLE t (n int); ALTER TABLE t REPLICA IDENTITY FULL": {true, false},
	} {
		var got []bool
		p := newPostgresPair(t, table+"; INSERT INTO t VALUES (1)")
		err := p.run(t.Context(), replica.Job{Drains: true, SetUnresumable: func(is bool) { got = append(got, is) }})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v: %v", table, got, want, err)
		}
	}
}
