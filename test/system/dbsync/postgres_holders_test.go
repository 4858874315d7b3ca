//go:build servers

package dbsync

import (
	"context"
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/verify"
	"github.com/mqbridge/mqb/test/pgschema"
)

//tier:soak
func TestASyncRefusesATableWhoseRowsAreElsewhere(t *testing.T) {
	t.Parallel()
	for holder, statements := range pgschema.Holders {
		t.Run(holder, func(t *testing.T) {
			t.Parallel()
			p := newPostgresPair(t, pgschema.HeldTables)
			p.Selection.Tables = []string{"t", "days"}
			p.drain()

			p.inSource(statements)
			p.wantRunToStopFor(holder)
			wantErrorWith(t, p.with(func(s *replica.Sync) error {
				_, err := verify.Run(t.Context(), s, verify.Options{})
				return err
			}), holder)
		})
	}
}

//tier:soak
func TestAChildTableIsSelectedOrExcluded(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE a (PRIMARY KEY (id)) INHERITS (t); INSERT INTO a VALUES (1)")
	p.Selection.Tables = []string{"t"}
	p.wantCheckToFind("public.t keeps rows in its child table public.a")
	p.wantRunToStopFor("public.a")

	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	p.Selection.Tables = []string{"t", "a"}
	ended := make(chan error, 1)
	go func() { ended <- p.run(ctx, replica.Job{}) }()
	p.awaitEqual("a")
	p.inSource("CREATE TABLE b () INHERITS (a)")
	wantErrorWith(t, <-ended, "public.a keeps rows in its child table public.b")

	p.Selection.ExcludedTables = []string{"b"}
	p.catchUp("a")
}
