//go:build servers

package rows_test

import (
	"cmp"
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// excusedRoute is a route that the generator avoids, or whose end the judge excuses. Its table has two rows, and
// only the first has a large body.
type excusedRoute struct {
	// to names a store, by default PostgreSQL. columns are the columns of its table, with a star after each key.
	to, columns string
	// steps are JSON. Those after a bar come after a topic, whose messages have their operation in the metadata.
	steps, changes string
	logsOldRows    bool
	// selects means filter_mode: select.
	selects bool
	// want has the rows at the end. said is a part of the error or of a warning, and explained one of explain's text.
	want, said, explained string
	stops                 bool
}

const (
	firstChanges = "UPDATE @ SET qty = 2 WHERE id = 1"
	qtyIsTwo     = `{"filter": "qty == 2"}`
	cityOnly     = `{"transform": {"mapping": {"id": "id", "city": "address.city"}}}`
	idAndQty     = `{"keep": ["id", "qty"]}`
	// Only the first record of a run causes a warning if it lacks a field.
	cityLeaves = firstChanges + "; UPDATE @ SET address = '{}' WHERE id = 2"

	secondRow        = "{body=small id=2 qty=2}"
	firstWithoutBody = secondRow + " {id=1 qty=2}"
	bothKeys         = "{id=1 qty=1} {id=1 qty=2} {id=2 qty=2}"
	needsWholeRows   = "the rows have no large values, or the source sends whole rows"
	isPartial        = "the update has only a part of the row"
)

var excusedRoutes = map[string]excusedRoute{
	// The judge excuses these ends.
	"a row enters a filter without its large value": {
		steps: qtyIsTwo, changes: firstChanges, want: secondRow, stops: true, said: isPartial, explained: needsWholeRows,
	},
	"a row enters a filter before MongoDB": {
		to: "MongoDB", steps: qtyIsTwo, changes: firstChanges, want: secondRow, stops: true, said: isPartial, explained: needsWholeRows,
	},
	"a row enters a filter before an index": {
		to: "Meilisearch", steps: qtyIsTwo, changes: firstChanges, want: firstWithoutBody, said: "stored without", explained: needsWholeRows,
	},
	"a row enters a filter after a topic": {
		steps: "|" + qtyIsTwo, changes: firstChanges, want: secondRow, stops: true, said: isPartial, explained: needsWholeRows,
	},
	"a filter reads a value that is left out": {
		steps: `{"filter": "len(body) > 9"}`, changes: firstChanges,
		want: "{body=xxxxx…98ee17e7 id=1 qty=1}", stops: true, said: "the condition reads a large value", explained: needsWholeRows,
	},
	"an expression reads a value that is left out": {
		steps: `{"set": {"body": {"expression": "upper(body)"}}}`, changes: firstChanges,
		want: "{body=SMALL id=2 qty=2} {body=XXXXX…5598dd46 id=1 qty=1}", stops: true, said: `the update left out "body"`, explained: needsWholeRows,
	},
	"ClickHouse lacks a large value": {
		to: "ClickHouse", changes: firstChanges, want: firstWithoutBody, said: "written as it is", explained: needsWholeRows,
	},
	"ClickHouse lacks a large value after a topic": {
		to: "ClickHouse", steps: "|", changes: firstChanges, want: firstWithoutBody, said: "written as it is", explained: needsWholeRows,
	},
	"a new key is in two columns after a topic": {
		columns: "code* qty*", steps: `{"rename": {"id": "code"}} | {"keep": ["code", "qty"]}`, changes: "UPDATE @ SET id = 7, qty = 7 WHERE id = 2",
		want: "{code=1 qty=1} {code=2 qty=2}", stops: true, said: "which is the value of both", explained: "made of the source's key",
	},
	"MongoDB lacks a document after a topic": {
		to: "MongoDB", steps: qtyIsTwo + "|", changes: firstChanges, want: firstWithoutBody, said: "only that part", explained: "made of the source's key",
	},
	"a key column has no old value": {
		columns: "id* qty*", steps: idAndQty, changes: firstChanges, want: bothKeys, said: "the old row stays", explained: "made of the source's key",
	},
	"a key column has no old value after a topic": {
		columns: "id* qty*", steps: "|" + idAndQty, changes: firstChanges, want: bothKeys, said: "the old row stays", explained: "made of the source's key",
	},

	// The judge of archives lets rows go whose keys have moved or were deleted, and lets all others stay.
	"a key moves in an archive": {
		columns: "id* qty", steps: qtyIsTwo + "," + idAndQty, selects: true, changes: "UPDATE @ SET id = 7 WHERE id = 2", want: "{id=7 qty=2}",
	},
	"a key moves in an archive that rejects deletes": {
		columns: "id* qty", steps: `{"filter": "meta.postgres.operation != 'delete'"},` + idAndQty, changes: "UPDATE @ SET id = 7 WHERE id = 2; DELETE FROM @",
		want: "{id=1 qty=1} {id=7 qty=2}",
	},
	"a delete matches the filter of an archive": {
		columns: "id* qty", steps: qtyIsTwo + "," + idAndQty, selects: true, changes: "DELETE FROM @", logsOldRows: true, want: "",
	},
	"a delete without old values reaches an archive": {
		columns: "id* qty", steps: qtyIsTwo + "," + idAndQty, selects: true, changes: "DELETE FROM @", want: "{id=2 qty=2}",
	},
	"a row leaves the filter of an archive": {
		columns: "id* qty", steps: qtyIsTwo + "," + idAndQty, selects: true, changes: "UPDATE @ SET qty = 3", want: "{id=2 qty=2}",
	},

	// The generator draws none of these. Each table ends with other rows than a fresh copy has.
	"a row leaves a filter before a topic": {
		steps: qtyIsTwo + "|", changes: "UPDATE @ SET qty = 3 WHERE id = 2", logsOldRows: true, want: secondRow,
	},
	"a mapped field leaves its JSON after a topic": {
		columns: "id* city", steps: "|" + cityOnly, changes: cityLeaves, want: "{city=a id=1} {city=b id=2}",
	},
	"a step gives two rows one key": {
		columns: "id* qty", steps: `{"transform": {"expression": "{id: id * 0, qty: qty}"}}`, changes: "DELETE FROM @ WHERE id = 1", want: "",
	},
	"a mask gives two rows one key": {
		columns: "city* qty", steps: `{"transform": {"mapping": {"city": "id", "qty": "qty"}}}, {"mask": ["city"]}`, changes: "DELETE FROM @ WHERE id = 1", want: "",
	},
	"a step drops the key": {
		columns: "qty*", steps: `{"keep": ["qty"]}`, changes: "UPDATE @ SET qty = 3 WHERE id = 2",
		want: "{qty=1} {qty=2} {qty=3}", said: announcement, explained: "made of the source's key",
	},

	// SQL would keep the first row in both.
	"a null comes before or": {
		columns: "id* qty", steps: `{"filter": "qty > 1 or id == 1"}, {"keep": ["id", "qty"]}`, changes: "UPDATE @ SET qty = NULL", want: "",
	},
	"a null comes after or": {
		columns: "id* qty", steps: `{"filter": "id == 1 or qty > 1"}, {"keep": ["id", "qty"]}`, changes: "UPDATE @ SET qty = NULL", want: "{id=1}",
	},

	// SQL would compute a null in the first two. The third hashes the payload's JSON, which has no spaces.
	"a null is multiplied": {
		columns: "id* qty", steps: `{"transform": {"expression": "{id: id, qty: qty * 3}"}}`, changes: "UPDATE @ SET qty = NULL WHERE id = 2",
		want: "{id=1 qty=3} {id=2 qty=6}", stops: true, said: "needs a number, not null",
	},
	"a null is made upper case": {
		columns: "id* body", steps: `{"transform": {"expression": "{id: id, body: upper(body)}"}}`, changes: "UPDATE @ SET body = NULL",
		want: "{body=SMALL id=2} {body=XXXXX…5598dd46 id=1}", stops: true, said: "needs a text, not null",
	},
	"JSON is hashed": {
		columns: "id* city", steps: `{"hash": ["address"]}, {"transform": {"mapping": {"id": "id", "city": "address"}}}`, changes: firstChanges,
		want: "{city=564f7…35a86710 id=1} {city=8c683…fbee5419 id=2}",
	},
}

// All routes share two runs, since a run costs far more than a route.
func TestWhatTheJudgeOfFreshCopiesExcuses(t *testing.T) {
	stores := []store{databaseStore(postgresSystem), databaseStore(mongoSystem), clickHouseStore, meilisearchStore(harness.Meilisearch(t))}
	routes, captures, applies := map[string]*lawRoute{}, settings{}, settings{}
	for name, test := range excusedRoutes {
		r := test.prepare(t, stores)
		if routes[name], captures[r.route] = r, r.capture; r.apply != nil {
			applies[r.route] = r.apply
		}
	}

	clusters := []*localCluster{newLocalCluster(t, captures), newLocalCluster(t, applies)}
	start := runClusters(t, clusters)
	for name, r := range routes {
		if len(r.replicas[0].read()) == 0 {
			t.Errorf("%s: the copy is empty after %q", name, start.failures[r.route])
		}

		judgeDatabase(t).execute(t, strings.ReplaceAll(excusedRoutes[name].changes, "@", r.name))
	}

	last := runClusters(t, clusters)
	for name, r := range routes {
		test, rows := excusedRoutes[name], describeEach(r.replicas[0].read(), describeRow)
		slices.Sort(rows)

		failure := last.failures[r.route]
		said := failure + strings.Join(slices.Concat(r.explain(t), start.warnings[r.route], last.warnings[r.route]), "")
		if got := strings.Join(rows, " "); got != test.want || (failure != "") != test.stops || !strings.Contains(said, test.said) || !strings.Contains(r.explanation, test.explained) {
			t.Errorf("%s: got %s, want %s\nsaid: %s\nexplained: %s", name, got, test.want, said, r.explanation)
		}
	}
}

// prepare creates the table of the source, and the replica.
func (e excusedRoute) prepare(t *testing.T, stores []store) *lawRoute {
	h, source := &history{Rand: rand.New(rand.NewPCG(1, 0)), name: newTableName(), source: postgresSystem}, judgeDatabase(t)
	source.execute(t, "CREATE TABLE "+h.name+" (id int PRIMARY KEY, qty int, body text, address jsonb)", "ALTER TABLE "+h.name+" ALTER body SET STORAGE EXTERNAL",
		"INSERT INTO "+h.name+` VALUES (1, 1, repeat('x', 3000), '{"city": "a"}'), (2, 2, 'small', '{"city": "b"}')`)
	t.Cleanup(func() { source.drop(t, h.name) })
	if e.logsOldRows {
		source.execute(t, "ALTER TABLE "+h.name+" REPLICA IDENTITY FULL")
	}

	to := &replica{name: h.name + "_copy"}
	for column := range strings.FieldsSeq(cmp.Or(e.columns, "id* qty body")) {
		name, isKey := strings.CutSuffix(column, "*")
		kind := map[bool]kind{true: kindText, false: kindNumber}[name == "body" || name == "city"]
		to.fields = append(to.fields, field{name: name, kind: kind, isKey: isKey, isNullable: !isKey})
	}

	before, after, isRelayed := strings.Cut(e.steps, "|")
	r := &lawRoute{route: h.name, view: view{history: h, isRelayed: isRelayed}, replicas: []*replica{to}}

	var input settings
	input, r.operation = h.input(t, r.route)
	input["steps"] = json.RawMessage("[" + before + "]")
	output := stores[slices.IndexFunc(stores, func(s store) bool { return strings.HasPrefix(s.name, cmp.Or(e.to, "PostgreSQL")) })].open(t, r, to)
	if e.columns == "" {
		output["steps"] = []settings{{"drop": "address"}}
	}

	if r.capture = (settings{"input": input, "output": output, "exit_on_empty": true}); isRelayed {
		topic := filepath.Join(t.TempDir(), "topic.jsonl")
		must(t, os.WriteFile(topic, nil, 0o600))
		r.capture["output"] = settings{"file": settings{"path": topic, "fsync": "off"}}
		r.apply = settings{"input": settings{"file": settings{"path": topic}, "steps": json.RawMessage("[" + after + "]")}, "output": output, "exit_on_empty": true}
	}

	if e.selects {
		r.capture["filter_mode"] = "select"
	}

	return r
}

// Without old rows, the route can't tell whether a row that fails its filter has ever passed it.
func TestARouteThatAnnouncesItDeletesTheRowOfAnother(t *testing.T) {
	r := excusedRoute{columns: "id* qty", steps: `{"filter": "qty > 1"}, {"keep": ["id", "qty"]}`}.prepare(t, []store{databaseStore(postgresSystem)})
	clusters, to := []*localCluster{newLocalCluster(t, settings{r.route: r.capture})}, r.replicas[0]
	start := runClusters(t, clusters)

	postgresSystem.connect(t).created.(*sqlDatabase).execute(t, "INSERT INTO "+to.name+" (id, qty) VALUES (1, 0)")
	judgeDatabase(t).execute(t, "UPDATE "+r.name+" SET qty = 0 WHERE id = 1")
	last := runClusters(t, clusters)

	if got := listKeys(to.read()); got != "2:2" || len(last.failures) > 0 || !start.hasWarned(r.route, reachesOthers) {
		t.Errorf("got %s, after %v and %v", got, start, last)
	}
}
