//go:build servers

package dbsync

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

func TestAFailedCopyNamesTheTableOfTheUser(t *testing.T) {
	t.Parallel()
	server := harness.Postgres(t)
	source, target := server.NewDatabase(t), server.NewDatabase(t)
	harness.PostgresExec(t, source, "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)")
	harness.PostgresExec(t, target, `CREATE FUNCTION restrict_ids() RETURNS event_trigger LANGUAGE plpgsql AS $$ DECLARE created text; BEGIN
			FOR created IN SELECT object_identity FROM pg_event_trigger_ddl_commands() WHERE command_tag = 'CREATE TABLE' AND object_identity ~ 'copy' LOOP
				EXECUTE 'ALTER TABLE ' || created || ' ADD CHECK (id > 1)';
			END LOOP; END $$;
		CREATE EVENT TRIGGER restrict_ids ON ddl_command_end EXECUTE FUNCTION restrict_ids();
		ALTER EVENT TRIGGER restrict_ids ENABLE ALWAYS`)

	err := newPair(t, source, target).tryDrain()
	if err == nil || strings.Contains(err.Error(), "__mqb") || !strings.Contains(err.Error(), `relation "orders"`) {
		t.Fatal(err)
	}
}
