//go:build servers

package rows_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	neturl "net/url"
	"slices"
	"strings"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/test/harness"
)

// replica is a table, collection or index that a route keeps equal to a query.
type replica struct {
	name, query string
	fields      []field
	read        func() []row
}

// store is a kind of output. open prepares a replica of the route's view, and returns the endpoint.
type store struct {
	name                    string
	isIndex, needsWholeRows bool
	open                    func(t *testing.T, r *lawRoute, to *replica) settings
}

// markColumn is true in the rows that an output keeps after their delete.
const markColumn = "gone"

var lawTypes = map[product]map[kind]string{
	postgres:   {kindNumber: "integer", kindText: "text", kindJSON: "jsonb"},
	mysql:      {kindNumber: "int", kindText: "text", kindJSON: "json"},
	sqlite:     {kindNumber: "INT", kindText: "TEXT", kindJSON: "JSON"},
	clickHouse: {kindNumber: "Int32", kindText: "String", kindJSON: "String"},
}

func definitionOf(fields []field, s *system) *table {
	definition := &table{}
	for _, f := range fields {
		c := &column{name: f.name, typ: newType(lawTypes[s.product][f.kind]), isNotNull: !f.isNullable}
		if f.isKey && c.typ.name == "text" {
			c.typ.name = "varchar(150)"
		}

		if definition.columns = append(definition.columns, c); f.isKey {
			definition.key = append(definition.key, c)
		}
	}

	return definition
}

// databaseStore is a SQL database or MongoDB.
func databaseStore(s *system) store {
	return store{name: s.name, open: func(t *testing.T, r *lawRoute, to *replica) settings {
		target, fields, output := s.connect(t).created, to.fields, settings{"key": namesOf(keyOf(to.fields))}
		if r.isRelayed {
			output["operation"] = r.operation
		}

		if r.oneIn(5) {
			output["on_delete"], output["deleted_column"] = "mark", markColumn
			fields = append(slices.Clone(fields), field{name: markColumn, kind: kindNumber})
		}

		target.create(t, to.name, definitionOf(fields, s))
		t.Cleanup(func() { target.drop(t, to.name) })
		to.read = func() []row {
			rows, _ := target.read(t, to.name)
			return slices.DeleteFunc(rows, func(stored row) bool { return stored[markColumn].text == "1" || stored[markColumn].text == "true" })
		}

		if mongo, ok := target.(*mongoDatabase); ok {
			output["url"], output["database"], output["collection"], output["format"] = mongo.server.URL(""), mongo.Name(), to.name, "raw"
			return settings{"mongodb": output}
		}

		endpoint := target.output(t, to.name, &table{}, false)
		maps.Copy(endpoint["sqlx"].(settings), output)

		return endpoint
	}}
}

var clickHouseStore = store{name: "ClickHouse", needsWholeRows: true, open: func(t *testing.T, r *lawRoute, to *replica) settings {
	target := clickHouseSystem.connect(t).defined.(*sqlDatabase)
	head, _, _ := strings.Cut(target.createStatement(to.name, definitionOf(to.fields, clickHouseSystem)), ") ENGINE")
	target.execute(t, fmt.Sprintf("%s, version UInt64, %s UInt8) ENGINE = ReplacingMergeTree(version, %[2]s) ORDER BY (%s)",
		head, markColumn, strings.Join(namesOf(keyOf(to.fields)), ", ")))
	t.Cleanup(func() { target.drop(t, to.name) })

	to.read = func() (rows []row) {
		for _, result := range target.query(t, "SELECT hex(formatRowNoNewline('JSONEachRow', "+strings.Join(namesOf(to.fields), ", ")+")) FROM "+to.name+" FINAL") {
			rows = append(rows, parseRow(t, fromHex(result[0].String)))
		}

		return rows
	}

	endpoint := target.output(t, to.name, nil, false)
	output := endpoint["clickhouse"].(settings)
	if output["on_truncate"] = "delete"; r.isRelayed {
		output["operation"] = r.operation
	}

	return endpoint
}}

func meilisearchStore(server *harness.MeilisearchServer) store {
	return store{name: "Meilisearch", isIndex: true, open: func(t *testing.T, r *lawRoute, to *replica) settings {
		url := "http://" + server.Addr
		t.Cleanup(func() { askIndex(t, http.MethodDelete, url+"/indexes/"+to.name, "") })
		to.read = func() []row {
			return askIndex(t, http.MethodGet, url+"/indexes/"+to.name+"/documents?limit=100", "results")
		}

		return settings{"meilisearch": r.indexSettings(to, url, "primary_key")}
	}}
}

func openSearchStore(server *harness.OpenSearchServer) store {
	return store{name: "OpenSearch", isIndex: true, open: func(t *testing.T, r *lawRoute, to *replica) settings {
		url := fmt.Sprintf("http://%s@%s", neturl.UserPassword(harness.OpenSearchAdmin, harness.OpenSearchPassword), server.Addr)
		t.Cleanup(func() { askIndex(t, http.MethodDelete, url+"/"+to.name, "") })
		to.read = func() []row {
			askIndex(t, http.MethodPost, url+"/"+to.name+"/_refresh", "")
			return askIndex(t, http.MethodGet, url+"/"+to.name+"/_search?size=100", "hits.hits.#._source")
		}

		return settings{"elasticsearch": r.indexSettings(to, url, "id_field")}
	}}
}

func (r *lawRoute) indexSettings(to *replica, url, idSetting string) settings {
	return settings{"url": url, "index": to.name, idSetting: keyOf(to.fields)[0].name, "operation": "${metadata:" + r.operation + "}", "on_truncate": "delete"}
}

// askIndex returns the documents at a path of the answer. A missing index has none.
func askIndex(t *testing.T, method, url, path string) (rows []row) {
	request, err := http.NewRequestWithContext(context.Background(), method, url, nil)
	must(t, err)

	request.Close = true
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()

	answer, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode >= http.StatusMultipleChoices && response.StatusCode != http.StatusNotFound {
		t.Fatalf("%s %s: %s (%v)", method, request.URL.Path, answer, err)
	}

	for _, document := range gjson.GetBytes(answer, path).Array() {
		rows = append(rows, parseRow(t, document.Raw))
	}

	return rows
}

func parseRow(t *testing.T, text string) row {
	object, ok := parseJSON(text)
	if !ok {
		t.Fatalf("%s is not JSON", shorten(text))
	}

	return object.fields
}
