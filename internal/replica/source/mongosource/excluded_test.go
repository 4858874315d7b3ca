package mongosource

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mongodb"
)

func TestPatternsNameNestedFields(t *testing.T) {
	for _, c := range []struct{ collection, pattern, fields, want string }{
		{"users", "users.a.b", `"a":[[{"b":1}],2,{"b":1,"c":{"b":1}}],"b":1`, `"a":[[{}],2,{"c":{"b":1}}],"b":1`},
		{"users", "shop.users.a.b", `"a.b":1,"a":{"b":1}`, `"a":{}`},
		{"users", "*.*.*.b", `"a":{"b":1},"b":1`, `"a":{},"b":1`},
		{"users", "*.users.b", `"users":{"b":1},"b":1`, `"users":{"b":1}`},
		{"users", "users.a._id", `"a":{"_id":1}`, `"a":{}`},
		{"users", "other.users.b", `"b":1`, `"b":1`},
		{"shop", "shop.a.b", `"a":{"b":1}`, `"a":{}`},
		{"fs.files", "fs.files.b", `"a":1,"b":1`, `"a":1`},
	} {
		const id = `{"_id":{"b":1},`
		var document bson.Raw
		if err := bson.UnmarshalExtJSON([]byte(id+c.fields+"}"), false, &document); err != nil {
			t.Fatal(err)
		}

		var row db.Row
		maker := mongodb.RowMaker{Excluded: db.PathsOf(c.pattern, db.Name{Schema: "shop", Table: c.collection})}
		allocations := testing.AllocsPerRun(100, func() { row, _ = maker.MakeRow(document, document) })
		got, err := bson.MarshalExtJSON(bson.Raw(row[mongodb.DocumentColumn]), false, false)
		if string(got) != id+c.want+"}" || allocations > 0 {
			t.Errorf("%s leaves %s (%v) with %v allocations, want %s", c.pattern, got, err, allocations, c.want)
		}
	}
}

func TestOnlyNestedPatternsChangeAStoredVersion(t *testing.T) {
	for pattern, want := range map[string]string{"other.a": `[]`, "*.users.a": `["*.users.a"]`, "shop.users.a.b": `["nested shop.users.a.b"]`} {
		var s source
		s.Options.Selection.ExcludedColumns = []string{pattern}
		if got := s.describeExcluded(db.Name{Schema: "shop", Table: "users"}); got != want {
			t.Errorf("%s is stored as %s, want %s", pattern, got, want)
		}
	}
}
