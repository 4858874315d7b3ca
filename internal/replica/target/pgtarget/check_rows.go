package pgtarget

import (
	"context"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
)

// influencesSQL lists what acts on the rows of some tables and their partitions. It takes no lock on them. Mode says
// when a trigger or a rule fires. A partition runs only row triggers, and has a clone of each one of its parent.
const influencesSQL = `WITH RECURSIVE tree(place, oid, parent) AS (
		SELECT place - 1, c.oid, 0::oid FROM unnest($1::text[], $2::text[]) WITH ORDINALITY u(schema, name, place)
		JOIN pg_namespace n ON nspname = schema JOIN pg_class c ON relnamespace = n.oid AND relname = name::name WHERE relkind IN ('r', 'p')
		UNION ALL SELECT place, inhrelid, inhparent FROM tree JOIN pg_inherits ON inhparent = tree.oid JOIN pg_class c ON c.oid = inhrelid WHERE relispartition),
	influence(place, oid, kind, name, mode) AS (
		SELECT place, t.oid, 'trigger', tgname::text, tgenabled::text FROM tree t JOIN pg_trigger g ON tgrelid = t.oid WHERE NOT tgisinternal AND (parent = 0 OR tgtype & 1 = 1)
			AND NOT starts_with(tgname, '` + db.OwnPrefix + `')
			AND NOT EXISTS (SELECT FROM pg_trigger p WHERE p.tgrelid = parent AND p.tgname = g.tgname AND p.tgenabled = g.tgenabled)
		UNION SELECT place, t.oid, CASE WHEN is_instead THEN 'instead' ELSE 'rule' END, rulename, ev_enabled::text FROM tree t JOIN pg_rewrite ON ev_class = t.oid WHERE parent = 0
		UNION SELECT place, t.oid, 'unlogged', '', '' FROM tree t JOIN pg_class c ON c.oid = t.oid WHERE relpersistence = 'u' AND relkind = 'r'
		UNION SELECT place, t.oid, 'generated', attname, '' FROM tree t JOIN pg_attribute a ON attrelid = t.oid
			WHERE parent = 0 AND atthasdef AND NOT attisdropped AND to_jsonb(a) ->> 'attgenerated' <> ''
		UNION SELECT place, t.oid, 'child', inhrelid::regclass::text, '' FROM tree t JOIN pg_inherits ON inhparent = t.oid WHERE inhrelid NOT IN (SELECT oid FROM tree)
		UNION SELECT place, t.oid, 'cascade', confrelid::regclass::text, '' FROM tree t JOIN pg_constraint ON conrelid = t.oid
			WHERE contype = 'f' AND conparentid = 0 AND (confupdtype IN ('c', 'n', 'd') OR confdeltype IN ('c', 'n', 'd')) AND confrelid NOT IN (SELECT oid FROM tree))
	SELECT place, format('%I.%I', nspname, relname) AS "table", kind, name, mode
	FROM influence i JOIN pg_class c ON c.oid = i.oid JOIN pg_namespace n ON n.oid = relnamespace ORDER BY 2, 3, 4`

// influence is a row of influencesSQL.
type influence struct {
	Place                   int
	Table, Kind, Name, Mode string
}

// checkRows finds what changes or hides the rows that the sync writes.
func (c *checker) checkRows(ctx context.Context, tables []db.Placement, found *db.Problems) error {
	schemaNames, tableNames := c.splitNames(tables)
	var influences []influence
	err := postgres.QueryJSON(ctx, c.conn, &influences, influencesSQL, schemaNames, tableNames)
	for _, each := range influences {
		c.judge(each, tables[each.Place].From, found)
	}

	return err
}

func (c *checker) judge(i influence, from *db.Table, found *db.Problems) {
	alter, quoted, of := "ALTER TABLE "+i.Table, postgres.Quote(i.Name), i.Name+" of "+i.Table+" in the target"
	firesByDefault, firesOnRequest := i.Mode == "O" && !c.skipsTriggers, i.Mode == "A" || i.Mode == "R" && c.skipsTriggers

	switch i.Kind {
	case "trigger":
		fix := alter + " DISABLE TRIGGER " + quoted + ";"
		found.AddSpoiling(firesByDefault, "the trigger "+of+" would run for each change, although triggers have run in the source", fix+" -- or keep it with ENABLE ALWAYS TRIGGER")
		found.Warn(firesOnRequest, "the trigger "+of+" runs for the changes of the sync, and may alter them", fix)
	case "instead":
		found.AddSpoiling(firesByDefault || firesOnRequest, "the rule "+of+" would replace the writes of the sync", "DROP RULE "+quoted+" ON "+i.Table+";")
	case "rule":
		found.Warn(firesByDefault || firesOnRequest, "the rule "+of+" runs for the changes of the sync", "DROP RULE "+quoted+" ON "+i.Table+";")
	case "unlogged":
		found.Warn(true, i.Table+" of the target is unlogged, so a crash would empty it while the sync keeps its position", alter+" SET LOGGED;")
	case "generated":
		found.Add(from.Find(i.Name) >= 0, "the column "+of+" is generated, so it can't take the values of the source", alter+" ALTER COLUMN "+quoted+" DROP EXPRESSION; -- or leave the column out")
	case "child":
		found.Warn(true, "readers of "+i.Table+" in the target also see the rows of "+i.Name, "ALTER TABLE "+i.Name+" NO INHERIT "+i.Table+"; -- unless the source has the same child")
	case "cascade":
		*found = append(*found, db.CascadeWarning(i.Table, i.Name))
	}
}
