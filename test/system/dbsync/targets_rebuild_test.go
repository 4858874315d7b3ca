//go:build servers

package dbsync

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/replica/check"
	"github.com/mqbridge/mqb/test/harness"
)

const (
	peopleWithTextAges = "CREATE TABLE people (id int PRIMARY KEY, code int, age text); INSERT INTO people VALUES (1, 10, 'young'), (2, 20, 'old')"
	agesBecomeNumbers  = "ALTER TABLE people ALTER age TYPE int USING length(age); INSERT INTO people VALUES (3, 30, 7)"
	codeBecomesTheKey  = `ALTER TABLE people DROP CONSTRAINT people_pkey CASCADE, ADD PRIMARY KEY (code), ALTER id DROP NOT NULL;
		INSERT INTO people VALUES (NULL, 40, 8), ('1', 50, 9)`

	monthlyEvents = `CREATE TABLE events (id int, at timestamptz, PRIMARY KEY (id, at)) PARTITION BY RANGE (at);
		CREATE TABLE january PARTITION OF events FOR VALUES FROM ('2024-01-01 00:00+01') TO ('2024-02-01 00:00+01');
		CREATE TABLE february PARTITION OF events FOR VALUES FROM ('2024-02-01 00:00+01') TO ('2024-03-01 00:00+01');
		INSERT INTO events VALUES (1, '2024-01-01 00:00+01'), (2, '2024-01-31 23:59:59.999999+01'), (3, '2024-02-01 00:00+01'), (4, '2024-02-01 00:00:00.5+01')`
)

// drainAfterFixes expects one stop, and passes the statements for each table to run.
func (p *pair) drainAfterFixes(run func(statements string)) {
	p.t.Helper()
	err := p.tryDrain()
	stop, ok := errors.AsType[*check.ProblemsError](err)
	if !ok {
		p.t.Fatalf("the sync returned %v, want a stop with statements", err)
	}

	for _, problem := range stop.Problems {
		run(problem.Fix)
	}

	p.drain()
}

//tier:soak MariaDB|MySQL
func TestSQLTargetsAreRebuiltWithWhatUsersAdded(t *testing.T) {
	intoSQLTargets(t, allSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		p.change(peopleWithTextAges)
		harness.MariaDBExec(t, p.owner, `ALTER TABLE people ADD COLUMN own int DEFAULT 7; UPDATE people SET own = id; CREATE INDEX mine ON people (own, code);
			CREATE VIEW adults AS SELECT id, code, age FROM people; CREATE TABLE seen (code int);
			CREATE TRIGGER note AFTER UPDATE ON people FOR EACH ROW BEGIN INSERT INTO seen VALUES (new.code); END`)
		user := regexp.MustCompile(`//(\w*)`).FindStringSubmatch(p.TargetURL)[1]
		if !p.isSQLite {
			account := harness.MariaDBValue[string](t, p.owner, "SELECT concat(quote(user), '@', quote(host)) FROM mysql.user WHERE user = '"+user+"' LIMIT 1")
			harness.MariaDBExec(t, p.owner, "GRANT REFERENCES ON people TO "+account)
		}

		p.change(agesBecomeNumbers)
		p.wantLines("SELECT concat_ws('|', id, age, own) FROM people", "1|5|1", "2|3|2", "3|7|7")

		p.change(codeBecomesTheKey)
		p.change("UPDATE people SET age = 10 WHERE code = 50")
		p.wantEqual("people", "id", "code", "age")
		p.wantLines("SELECT max(age) FROM adults", "10")
		p.wantLines("SELECT code FROM seen", "50")
		if p.isSQLite {
			p.wantLines("SELECT name FROM pragma_index_info('mine')", "own", "code")
			return
		}

		p.wantLines("SELECT column_name FROM information_schema.statistics WHERE table_schema = DATABASE() AND index_name = 'mine'", "own", "code")
		p.wantLines("SELECT table_name FROM information_schema.table_privileges WHERE table_schema = DATABASE()", "people")
	})
}

//tier:soak
func TestSQLTargetsPrintStatementsThatWorkForUsersTables(t *testing.T) {
	intoSQLTargets(t, allSQLTargets, func(t *testing.T, p *sqlTargetPair) {
		const children = `CREATE TABLE pets (id integer PRIMARY KEY, owner integer, FOREIGN KEY (owner) REFERENCES people (id) ON DELETE CASCADE);`
		run := func(statements string) { harness.MariaDBExec(t, p.owner, statements) }
		if p.isSQLite {
			run("PRAGMA foreign_keys = ON")
		}

		run("CREATE TABLE people (id integer NOT NULL PRIMARY KEY, code integer, age longtext DEFAULT ('none'));" + children)
		p.change(peopleWithTextAges, children+"INSERT INTO pets VALUES (1, 1)")

		for _, migration := range []string{
			agesBecomeNumbers,
			"ALTER TABLE pets DROP CONSTRAINT pets_owner_fkey, ALTER owner TYPE varchar(9); ALTER TABLE people ALTER id TYPE varchar(9); INSERT INTO people VALUES ('x', 35, 1)",
			codeBecomesTheKey,
		} {
			p.inSource(migration)
			p.drainAfterFixes(run)
			p.wantEqual("people", "id", "code", "age")
			p.wantEqual("pets", "id", "owner")
		}
	})
}

//tier:soak MariaDB
func TestSQLTargetsDeleteTheRowsOfADroppedPartition(t *testing.T) {
	intoSQLTargets(t, quickSQLTargets, func(_ *testing.T, p *sqlTargetPair) {
		p.change(monthlyEvents)
		p.change("DROP TABLE january")
		p.wantLines("SELECT id FROM events", "3", "4")
		p.wantCopiesAgain(0)
	})
}

// inDatabase runs statements in which @ is the target's database.
func (p *clickHousePair) inDatabase(statements ...string) {
	p.t.Helper()
	for _, statement := range statements {
		p.server.Query(p.t, strings.ReplaceAll(statement, "@", p.database))
	}
}

//tier:soak
func TestClickHouseIsRebuiltWithWhatUsersAdded(t *testing.T) {
	p := postgresToClickHouse(t, peopleWithTextAges)
	p.drain()
	p.inDatabase("ALTER TABLE @.people ADD COLUMN own Int32 DEFAULT 7, ADD INDEX mine (own, age) TYPE set(9)",
		"ALTER TABLE @.people UPDATE own = id WHERE 1 SETTINGS mutations_sync = 1",
		"CREATE MATERIALIZED VIEW @.seen ENGINE = ReplacingMergeTree ORDER BY code AS SELECT assumeNotNull(code) AS code FROM @.people")

	p.change(agesBecomeNumbers)
	p.drain()
	p.wantRows("people", "id, age + 0, own", "1|5|1 2|3|2 3|7|7")

	p.change(codeBecomesTheKey)
	p.drain()
	p.change("UPDATE people SET age = 10 WHERE code = 50")
	p.drain()
	p.wantRows("people", "code, id, age", "10|1|5 20|2|3 30|3|7 40|NULL|8 50|1|10")
	p.wantRows("seen", "code", "50")
	wantText(t, p.server.Query(t, "SHOW CREATE TABLE "+p.database+".people"), "INDEX mine")
}

//tier:soak
func TestClickHouseFollowsAKeyThatWasRenamedWhileItWasStopped(t *testing.T) {
	p := postgresToClickHouse(t, "CREATE TABLE plain (id int PRIMARY KEY); CREATE TABLE indexed (id int PRIMARY KEY); INSERT INTO plain VALUES (1); INSERT INTO indexed VALUES (1)")
	p.drain()
	p.inDatabase("ALTER TABLE @.indexed ADD INDEX mine id TYPE set(9)") // it prevents a rename in place

	p.change("ALTER TABLE plain RENAME id TO other; ALTER TABLE indexed RENAME id TO other; INSERT INTO plain VALUES (2); INSERT INTO indexed VALUES (2)")
	p.drain()
	p.wantRows("plain", "other", "1 2")
	p.wantRows("indexed", "other", "1 2")
}

//tier:soak
func TestClickHousePrintsStatementsThatWorkForUsersTables(t *testing.T) {
	p := postgresToClickHouse(t, peopleWithTextAges)
	p.inDatabase(`CREATE TABLE @.people (id Int32, code Nullable(Int32), age Nullable(String) DEFAULT 'none' CODEC(ZSTD), __mqb_version UInt64, __mqb_deleted UInt8)
		ENGINE = ReplacingMergeTree(__mqb_version, __mqb_deleted) PRIMARY KEY id`)
	p.drain()

	p.change(agesBecomeNumbers + ";" + codeBecomesTheKey)
	p.drainAfterFixes(func(statement string) { p.inDatabase(statement) })
	p.wantRows("people", "code, id, age + 0", "10|1|5 20|2|3 30|3|7 40|NULL|8 50|1|9")
}

//tier:soak
func TestClickHouseDeletesTheRowsOfADroppedPartition(t *testing.T) {
	p := postgresToClickHouse(t, monthlyEvents)
	p.drain()

	p.change("DROP TABLE january")
	p.drain()
	p.wantRows("events", "id", "3 4")
	p.wantCopiesAgain(0)
}

//tier:soak
func TestMongoIndexesThatWereDroppedOrRedefinedRefuseNothing(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"insert": "items", "documents": [{"_id": 1}]}`,
		`{"createIndexes": "items", "indexes": [{"name": "pair", "key": {"tags": 1, "size": 1}}, {"name": "place", "key": {"at": "2dsphere"}}]}`)
	p.catchUp("items")
	p.check(p.target.Collection("items").Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.M{"mine": 1}}))

	p.command(`{"dropIndexes": "items", "index": "pair"}`, `{"insert": "items", "documents": [{"_id": 2, "tags": ["a"], "size": ["S", "M"]}]}`)
	p.catchUp("items")

	p.command(`{"dropIndexes": "items", "index": "place"}`, `{"createIndexes": "items", "indexes": [{"name": "place", "key": {"at": 1}}]}`,
		`{"insert": "items", "documents": [{"_id": 3, "at": "home"}]}`)
	p.catchUp("items")
	wantText(t, strings.Join(p.indexes(p.target, "items"), " "), "mine_1")
}

//tier:soak
func TestMongoCollectionsThatSwapNamesWhileItIsStoppedAreCopiedAgain(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"insert": "a", "documents": [{"_id": 1}]}`, `{"insert": "b", "documents": [{"_id": 2, "x": [1], "y": [2]}]}`,
		`{"createIndexes": "a", "indexes": [{"name": "pair", "key": {"x": 1, "y": 1}}]}`)
	p.catchUp("a", "b")

	for _, names := range [][2]string{{"a", "c"}, {"b", "a"}, {"c", "b"}} {
		p.command(`{"renameCollection": "` + p.source.Name() + "." + names[0] + `", "to": "` + p.source.Name() + "." + names[1] + `"}`)
	}

	p.catchUp("a", "b")
}

//tier:soak
func TestMongoCollectionWithANewCollationIsRebuilt(t *testing.T) {
	p := newMongoPair(t)
	p.command(`{"create": "words", "collation": {"locale": "en", "strength": 2}}`, `{"insert": "words", "documents": [{"_id": "a"}]}`)
	p.catchUp("words")
	p.check(p.target.Collection("words").Indexes().CreateOne(t.Context(), mongo.IndexModel{Keys: bson.M{"mine": 1}}))

	p.command(`{"drop": "words"}`, `{"insert": "words", "documents": [{"_id": "b"}, {"_id": "B"}]}`)
	p.catchUp("words")
	wantText(t, strings.Join(p.indexes(p.target, "words"), " "), "mine_1")
}
