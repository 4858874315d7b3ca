//go:build servers

package postgrescdc_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
)

func TestACheckThatLacksARightNamesTheGrant(t *testing.T) {
	t.Parallel()
	db := newDatabase(t, "REVOKE SELECT ON pg_replication_slots FROM PUBLIC")
	if err := db.newSource(t, "").Check(t.Context()); err == nil || !strings.Contains(err.Error(), "GRANT SELECT ON pg_replication_slots TO") {
		t.Errorf("the check returns %v", err)
	}
}

func TestAPublicationStaysIfItsReadersAreHidden(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), "CREATE PUBLICATION p; COMMENT ON PUBLICATION p IS 'created by mqb'")
	db.exec(t, "ALTER PUBLICATION p OWNER TO "+db.role())

	// A temporary slot is active for as long as its session lasts.
	if _, err := harness.PostgresConnect(t, db.url).Exec(t.Context(), "SELECT pg_create_logical_replication_slot('other_"+db.slot+"', 'pgoutput', true)"); err != nil {
		t.Fatal(err)
	}

	lister, _ := connectors.As[connectors.LeftoverLister](db.newSource(t, ""))
	remove := lister.Leftovers()[1].Remove
	if err := remove(t.Context(), connectors.EndedRoute{}); err == nil || !strings.Contains(err.Error(), "GRANT pg_read_all_stats") {
		t.Fatalf("dropping it returns %v", err)
	}

	db.exec(t, "GRANT pg_read_all_stats TO "+db.role())
	if err := remove(t.Context(), connectors.EndedRoute{}); err != nil {
		t.Error(err)
	}
}
