//go:build servers && soak

package dbsync

import (
	"os"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/pgschema"
)

// The mutations change each property of each kind of object.
func TestFullSchemaCatchesUpWithEachMutation(t *testing.T) {
	mutations, err := os.ReadFile("../../../internal/replica/schema/pgschema/testdata/mutations.sql")
	if err != nil {
		t.Fatal(err)
	}

	m := newFullMove(t, pgschema.Application+"RESET ROLE;"+pgschema.Administrator)
	m.Config = m.admin.Config
	m.sync()
	for i, mutation := range strings.Split(string(mutations), "\n") {
		if i%8 == 0 {
			m.interrupt(afterEarlySteps)
		}

		// For the first, the sync asks for help if the target's table has its definition, as TestMigrationsThatReshapeAUsersTable pins.
		// pg_dump can't dump the second.
		if !strings.Contains(mutation, "DROP EXPRESSION") && !strings.Contains(mutation, "LANGUAGE script") {
			t.Log(mutation)
			m.inSource(mutation)
		}
	}

	m.finish()
}
