//go:build servers

package dbsync

import (
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

const stateSchemas = "SELECT string_agg(schemaname, ' ' ORDER BY schemaname) FROM pg_tables WHERE tablename = '__mqb_sync'"

//tier:soak
func TestASyncFindsItsStateAfterTheSearchPathHasChanged(t *testing.T) {
	t.Parallel()
	p := newPostgresPair(t, "CREATE SCHEMA postgres; CREATE TABLE postgres.t (id int PRIMARY KEY)")
	p.drain()

	for _, change := range []string{
		"COMMENT ON TABLE __mqb_sync IS NULL", // as earlier releases have left it
		"CREATE SCHEMA other; ALTER DATABASE " + harness.PostgresValue[string](t, p.TargetURL, "SELECT current_database()") + " SET search_path = other",
		"ALTER SCHEMA public RENAME TO former",
	} {
		p.inTarget(change)
		p.inSource("INSERT INTO t SELECT count(*) FROM t")
		p.catchUp("postgres.t")
	}

	p.wantInTarget(stateSchemas, "former")
}

//tier:soak
func TestSearchPathsInURLsKeepSyncsOfOneNameApart(t *testing.T) {
	t.Parallel()
	first := newPostgresPair(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (1)")
	second := newPair(t, first.SourceURL, first.TargetURL+"?search_path=other,public")
	first.Selection.Tables, second.Selection.Tables = []string{"a"}, []string{"b"}
	first.inTarget("CREATE SCHEMA other")

	first.drain()
	second.catchUp("b")
	first.inSource("INSERT INTO a VALUES (1)")
	first.catchUp("a")
	first.wantInTarget(stateSchemas, "other public")
}
