//go:build servers

package postgrescdc_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

// repeatedRoute runs with exit_on_empty, each time from where it ended.
type repeatedRoute struct {
	db       *database
	keys     string
	position message.Position
	log      strings.Builder
}

// run returns the messages as "operation payload", with commas between them.
func (r *repeatedRoute) run(t *testing.T) (string, error) {
	t.Helper()
	reader, err := r.db.newSource(t, r.keys).Open(t.Context(), connectors.Claim{
		Record: checkpoint.Record{Position: r.position}, Budget: message.NewBudget(message.DefaultBudget),
		Spec: &route.Spec{Name: "orders", BatchSize: 1024, MaxRecordBytes: 16 << 20, ExitOnEmpty: true},
		Log:  slog.New(slog.NewTextHandler(&r.log, nil)),
	})
	if err != nil {
		return "", err
	}
	defer reader.Close()

	changes, end, err := readToEnd(t, reader)
	if !end.IsZero() {
		r.position = end
	}

	return changes, err
}

func (r *repeatedRoute) mustRun(t *testing.T) string {
	t.Helper()
	changes, err := r.run(t)
	if err != nil {
		t.Fatal(err)
	}

	return changes
}

func readToEnd(t *testing.T, reader connectors.Reader) (changes string, end message.Position, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	var list []string
	for {
		batch, err := reader.Read(ctx)
		if errors.Is(err, connectors.ErrEndOfInput) {
			return strings.Join(list, ", "), end, nil
		} else if err != nil {
			return strings.Join(list, ", "), end, err
		}

		for i := range batch.Len() {
			list = append(list, batch.Row(i).Op.String()+" "+string(batch.Payload(i)))
		}

		end = batch.End
		batch.Release()
	}
}

const (
	watchedTables = `CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1); ALTER TABLE t ADD w int DEFAULT 0;
		CREATE TABLE other (id int PRIMARY KEY); INSERT INTO other VALUES (1); CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY); INSERT INTO scratch VALUES (1);
		CREATE TABLE days (id int PRIMARY KEY) PARTITION BY LIST (id); CREATE SCHEMA sales;`
	namedTables   = "TABLE t, days"
	allViaRoot    = "ALL TABLES WITH (publish_via_partition_root)"
	withEnum      = "CREATE TYPE mood AS ENUM ('ok'); ALTER TABLE t ADD m mood DEFAULT 'ok'|RUN|"
	withPartition = "CREATE TABLE n PARTITION OF days DEFAULT; INSERT INTO days VALUES (1)|RUN|"
	replaceT      = "CREATE TABLE n (LIKE t INCLUDING ALL); INSERT INTO n TABLE t; DROP TABLE t; ALTER TABLE n RENAME TO t"
)

// Two routes read the same publication. One promises all rows, and the other one only changes.
//
//tier:soak a_.*|created_.*|attached.*|detached.*|moved.*|made_logged|removal.*|renamed.*
//tier:soak added_.*_its_rows|.*_vacuumed|replaced_.*|swapped|publication_made_again
func TestWhatHappensToTablesIsFollowedOrReported(t *testing.T) {
	t.Parallel()
	type outcome int
	const (
		followed    outcome = iota
		warning             // for both routes
		missingRows         // a gap for capture_all, a warning for capture_new
		gap
	)

	for name, test := range map[string]struct {
		version int
		publish string
		steps   string // | separates transactions, and RUN runs the routes
		outcome outcome
		said    string
	}{
		"added with rows":        {0, namedTables, "ALTER PUBLICATION p ADD TABLE other", missingRows, "joined the publication"},
		"added after its rows":   {0, namedTables, "CREATE TABLE n (id int PRIMARY KEY); INSERT INTO n VALUES (1); ALTER PUBLICATION p ADD TABLE n", missingRows, "joined the publication"},
		"added before its rows":  {0, namedTables, "CREATE TABLE n (id int PRIMARY KEY)|ALTER PUBLICATION p ADD TABLE n; INSERT INTO n VALUES (1)|INSERT INTO n VALUES (2)", followed, ""},
		"created":                {0, "ALL TABLES", "CREATE TABLE n (id int PRIMARY KEY); INSERT INTO n VALUES (1)", followed, ""},
		"made logged":            {0, "ALL TABLES", "ALTER TABLE scratch SET LOGGED", missingRows, "no longer unlogged"},
		"moved into the schema":  {18, "TABLES IN SCHEMA sales", "ALTER TABLE other SET SCHEMA sales", missingRows, "joined the publication"},
		"created in the schema":  {18, "TABLES IN SCHEMA sales", "CREATE TABLE sales.n (id int PRIMARY KEY); INSERT INTO sales.n VALUES (1)", followed, ""},
		"attached in the schema": {18, "TABLE days, TABLES IN SCHEMA sales", "CREATE TABLE sales.n (id int PRIMARY KEY); INSERT INTO sales.n VALUES (1)|ALTER TABLE days ATTACH PARTITION sales.n DEFAULT", followed, ""},
		"attached with rows":     {0, namedTables + " WITH (publish_via_partition_root)", "ALTER TABLE days ATTACH PARTITION other DEFAULT", missingRows, "joined the publication"},
		"a new partition":        {0, namedTables, "BEGIN; UPDATE t SET v = 2; SAVEPOINT s; CREATE TABLE n PARTITION OF days DEFAULT; RELEASE s; INSERT INTO days VALUES (1); COMMIT", followed, ""},
		"a wider filter":         {0, "TABLE t WHERE (id > 1)", "ALTER PUBLICATION p SET TABLE t", missingRows, "another filter"},
		"rewritten":              {0, namedTables, "ALTER TABLE t ALTER v TYPE int USING v * 100|ALTER TABLE t ALTER v SET NOT NULL", missingRows, "rewritten"},
		"altered and vacuumed":   {0, namedTables, "ALTER TABLE t RENAME v TO x|VACUUM FULL t|RUN|ALTER TABLE t ADD y int|TRUNCATE t|INSERT INTO t VALUES (2)", followed, ""},
		"rewritten and vacuumed": {0, namedTables, "ALTER TABLE t ALTER v TYPE int8 USING 5|ALTER TABLE t ALTER v SET NOT NULL, ALTER w SET NOT NULL|VACUUM FULL t", missingRows, "rewritten"},
		"created and rewritten":  {0, "ALL TABLES", "CREATE TABLE n (id int PRIMARY KEY); INSERT INTO n VALUES (1)|ALTER TABLE n ALTER id TYPE int USING 2", missingRows, "public.n"},
		"created and dropped":    {0, "ALL TABLES", "CREATE TABLE n (id int PRIMARY KEY); INSERT INTO n VALUES (1)|DROP TABLE n", warning, "public.n"},
		"a label added":          {0, namedTables, withEnum + "ALTER TYPE mood ADD VALUE 'glad' BEFORE 'ok'|UPDATE t SET m = 'glad'", followed, ""},
		"a label renamed":        {0, namedTables, withEnum + "ALTER TYPE mood RENAME VALUE 'ok' TO 'fine'", missingRows, "label"},
		"a column filled":        {0, namedTables, "ALTER TABLE t ADD x int DEFAULT 1", warning, "other columns"},
		"a column made again":    {0, namedTables, "ALTER TABLE t DROP w, ADD w int", warning, "other columns"},
		"a partition truncated":  {0, namedTables + " WITH (publish_via_partition_root)", withPartition + "TRUNCATE n", warning, "truncated"},
		"a partition dropped":    {0, namedTables, withPartition + "DROP TABLE n", warning, "public.n"},
		"a new label renamed":    {0, namedTables, withEnum + "ALTER TYPE mood ADD VALUE 'a'|UPDATE t SET m = 'a'|ALTER TYPE mood RENAME VALUE 'a' TO 'b'", missingRows, "label"},
		"a new column redone":    {0, namedTables, "ALTER TABLE t ADD x int|UPDATE t SET x = 1|ALTER TABLE t DROP x, ADD x int", warning, "other columns"},
		"attached among all":     {0, allViaRoot, "ALTER TABLE days ATTACH PARTITION other DEFAULT", missingRows, "attached"},
		"detached among all":     {0, allViaRoot, withPartition + "ALTER TABLE days DETACH PARTITION n", warning, "detached"},
		"created and detached":   {0, allViaRoot, "CREATE TABLE n PARTITION OF days DEFAULT; INSERT INTO days VALUES (1)|ALTER TABLE days DETACH PARTITION n", warning, "detached"},
		"renamed and back":       {0, namedTables, "ALTER TABLE t RENAME TO u|RUN|ALTER TABLE u RENAME TO t", followed, ""},
		"replaced":               {0, namedTables, replaceT, gap, "ALTER PUBLICATION \"p\" ADD TABLE public.t"},
		"replaced and added":     {0, namedTables, replaceT + "|ALTER PUBLICATION p ADD TABLE t", gap, "was replaced"},
		"replaced in two steps":  {0, namedTables, "DROP TABLE t|RUN|CREATE TABLE t (id int PRIMARY KEY)", gap, "was replaced"},
		"swapped":                {0, namedTables, "ALTER TABLE t RENAME TO old; ALTER TABLE other RENAME TO t", gap, "was replaced"},
		"replaced among all":     {0, "ALL TABLES", replaceT, missingRows, "was replaced"},
		"dropped":                {0, namedTables, "DROP TABLE t", warning, "was dropped"},
		"removed and added":      {0, namedTables, "ALTER PUBLICATION p DROP TABLE t|UPDATE t SET v = 2|ALTER PUBLICATION p ADD TABLE t", gap, "for some time"},
		"removal rolled back":    {0, namedTables, "BEGIN; ALTER PUBLICATION p DROP TABLE t; ROLLBACK", followed, ""},
		"publication dropped":    {0, namedTables, "DROP PUBLICATION p", gap, "pg_drop_replication_slot"},
		"publication made again": {18, "ALL TABLES", "DROP PUBLICATION p|CREATE PUBLICATION p FOR ALL TABLES", gap, "publication p was dropped"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := newDatabaseOn(t, harness.PostgresVersion(t, test.version), watchedTables+"CREATE PUBLICATION p FOR "+test.publish)
			all, changes := &repeatedRoute{db: db, keys: ", consume: capture_all"}, &repeatedRoute{db: db}
			for step := range strings.SplitSeq("RUN|"+test.steps, "|") {
				if step != "RUN" {
					db.exec(t, step)
					continue
				}

				all.mustRun(t) // neither settles, so they can share the slot
				changes.mustRun(t)
			}

			for _, route := range []*repeatedRoute{all, changes} {
				route.log.Reset()
				_, err := route.run(t)
				said := route.log.String()
				if err != nil {
					said = err.Error()
				}

				isGap := test.outcome == gap || test.outcome == missingRows && route == all
				if errors.Is(err, connectors.ErrGap) != isGap || !strings.Contains(said, test.said) || test.outcome == followed && said != "" {
					t.Errorf("the route%s said: %s", route.keys, said)
				}
			}
		})
	}
}

func TestOnRewriteDecidesWhetherTheRouteStops(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), watchedTables+"CREATE TABLE n PARTITION OF days DEFAULT; CREATE PUBLICATION p FOR "+namedTables)
	lenient, strict := &repeatedRoute{db: db, keys: ", consume: capture_all, on_rewrite: warn"}, &repeatedRoute{db: db, keys: ", on_rewrite: stop"}
	lenient.mustRun(t)
	strict.mustRun(t)

	db.exec(t, "DROP TABLE n; ALTER TABLE t ALTER v TYPE int USING 5")
	if lenient.mustRun(t); !strings.Contains(lenient.log.String(), "rewritten") {
		t.Error(lenient.log.String())
	}

	if _, err := strict.run(t); !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "public.n was dropped") {
		t.Error(err)
	}
}

func TestANewColumnWithADefaultIsAGapIfTheOutputEvolves(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), watchedTables+"CREATE PUBLICATION p FOR TABLE t")
	db.output = `sqlx: {url: "sqlite:///unused.db", table: t, columns: auto, on_schema_change: evolve}`
	route := &repeatedRoute{db: db, keys: ", consume: capture_all"}
	route.mustRun(t)

	db.exec(t, "ALTER TABLE t ADD unset int")
	route.mustRun(t)

	db.exec(t, "ALTER TABLE t ADD filled int DEFAULT 5")
	if _, err := route.run(t); !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "got a column with a default") {
		t.Error(err)
	}
}

// A server that replays its log, as a standby does, doesn't restore all system columns of the catalog.
func TestRecoveryOfTheServerIsNoGap(t *testing.T) {
	t.Parallel()
	server := harness.StartPostgres(t, "full_page_writes=off")
	db := newDatabaseOn(t, server, watchedTables+"CREATE PUBLICATION p FOR "+namedTables)
	route := &repeatedRoute{db: db}
	route.mustRun(t)

	server.Kill()
	server.Restart(t)
	db.exec(t, "INSERT INTO t VALUES (2, 2)")
	if got := route.mustRun(t); got != `insert {"id":2,"v":2,"w":0}` {
		t.Error(got)
	}
}

func TestRunningRouteNoticesAReplacedTable(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), watchedTables+"CREATE PUBLICATION p FOR TABLE t")
	reader := mustOpen(t, db.newSource(t, ", status_interval_ms: 20"), message.Position{})
	db.exec(t, "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE backend_type = 'client backend' AND usename = '"+db.role()+"'")
	db.exec(t, replaceT)
	if _, _, err := readToEnd(t, reader); !errors.Is(err, connectors.ErrGap) {
		t.Error(err)
	}
}

func TestTableAddedToTheConfigurationIsAGapUntilItIsAccepted(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.Postgres(t), watchedTables)
	db.allowPublishing(t, "t", "other")
	route := &repeatedRoute{db: db, keys: ", consume: capture_all, create_publication: true, publication_tables: t"}
	route.mustRun(t)

	route.keys = ", consume: capture_all, create_publication: true, publication_tables: [t, other]"
	if _, err := route.run(t); !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "public.other joined") || !strings.Contains(err.Error(), "on_rewrite: warn") {
		t.Error(err)
	}

	route.keys = ""
	route.mustRun(t)
	db.exec(t, "INSERT INTO other VALUES (2)")
	route.keys = ", consume: capture_all"
	if got := route.mustRun(t); got != `insert {"id":2}` {
		t.Error(got)
	}
}

// A position without a list of tables resumes. Only the stream can then tell that the publication was missing.
//
//tier:soak
func TestPositionWithoutTablesResumes(t *testing.T) {
	t.Parallel()
	for _, version := range []int{0, 18} {
		db := newDatabaseOn(t, harness.PostgresVersion(t, version), watchedTables+"CREATE PUBLICATION p FOR TABLE t")
		route := &repeatedRoute{db: db}
		forgetTables := func() {
			var token struct {
				LSN string `json:"lsn"`
			}
			if err := json.Unmarshal(route.position.Token, &token); err != nil {
				t.Fatal(err)
			}

			route.position.Token, _ = json.Marshal(token)
		}

		route.mustRun(t)
		forgetTables()
		db.exec(t, "DELETE FROM t")
		if got := route.mustRun(t); !strings.HasPrefix(got, "delete") {
			t.Error(got)
		}

		forgetTables()
		db.exec(t, "DROP PUBLICATION p")
		db.exec(t, "INSERT INTO t VALUES (2)")
		db.exec(t, "CREATE PUBLICATION p FOR TABLE t")
		if _, err := route.run(t); !errors.Is(err, connectors.ErrGap) {
			t.Errorf("version %d: %v", version, err)
		}
	}
}
