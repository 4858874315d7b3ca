//go:build servers

package postgrescdc_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/pgschema"
)

//tier:soak .*(foreign|unlogged|Citus|TimescaleDB).*
func TestATableWhoseRowsAreElsewhereIsRefused(t *testing.T) {
	t.Parallel()
	for holder, statements := range pgschema.Holders {
		t.Run(holder, func(t *testing.T) {
			t.Parallel()
			db := newDatabaseOn(t, harness.Postgres(t), pgschema.HeldTables+"CREATE PUBLICATION p FOR TABLE t, days")
			reader, err := db.newSource(t, "").Open(t.Context(), connectors.Claim{
				Budget: message.NewBudget(message.DefaultBudget), Log: slog.New(slog.DiscardHandler),
				Spec: &route.Spec{Name: "orders", BatchSize: 1, MaxRecordBytes: 1000, ExitOnEmpty: true},
			})
			if err != nil {
				t.Fatal(err)
			}

			db.exec(t, statements)
			_, _, ofRun := readToEnd(t, reader)
			_ = reader.Close()

			_, ofSnapshot := (&repeatedRoute{db: db, keys: ", consume: snapshot"}).run(t)
			lenient := &repeatedRoute{db: db, keys: ", on_rewrite: warn"}
			lenient.mustRun(t)

			for who, said := range map[string]any{"run": ofRun, "snapshot": ofSnapshot, "check": db.newSource(t, "").Check(t.Context()), "log": lenient.log.String()} {
				if strings.Count(fmt.Sprint(said), "keeps rows in "+holder) != 1 {
					t.Errorf("the %s said: %v", who, said)
				}
			}
		})
	}
}

func TestChildrenArePublishedWithTheirParent(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE n (PRIMARY KEY (id)) INHERITS (t); INSERT INTO n VALUES (1)")
	db.allowPublishing(t, "t", "n")

	copying := &repeatedRoute{db: db, keys: ", consume: capture_all, create_publication: true, publication_tables: t"}
	if got := copying.mustRun(t); strings.Count(got, `{"id":1}`) != 1 {
		t.Error(got)
	}
}
