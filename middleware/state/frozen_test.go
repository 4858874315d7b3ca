//go:build servers

package state_test

import (
	"testing"

	"github.com/mqbridge/mqb/middleware/state"
	"github.com/mqbridge/mqb/test/harness"
)

// A frozen node keeps its locks until its session ends. A trigger shows the limits of the session that saves.
//
//tier:soak
func TestOnlyTheServersTimeoutEndsAFrozenSaveInMySQL(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	db := server.NewDatabase(t)
	store, err := state.Open(t.Context(), server.URL(db), state.Options{Table: "states"})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()

	save := func(key string) {
		if err := store.Save(t.Context(), map[string]state.Value{key: {Data: []byte("x")}}, 0); err != nil {
			t.Fatal(err)
		}
	}

	save("first")
	conn := server.Connect(t, db)
	harness.MariaDBExec(t, conn, `CREATE TRIGGER limits BEFORE INSERT ON states FOR EACH ROW
		SET NEW.data = concat(@@session.wait_timeout, ' ', @@session.idle_transaction_timeout + @@session.idle_write_transaction_timeout)`)
	save("second")

	got := harness.MariaDBValue[string](t, conn, "SELECT data FROM states WHERE id = 'second'")
	if want := harness.MariaDBValue[string](t, conn, "SELECT concat(@@global.wait_timeout, ' 0')"); got != want {
		t.Errorf("the session has the limits %s, want %s", got, want)
	}
}
