package mongodb

import (
	"context"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/route"
)

// join answers a batch with one aggregation, if its queries differ only in the value of one field.
// The server pairs values and documents, so arrays and collations work as in a single query.
type join struct {
	field  string
	path   []string // of the value in a rendered query
	stages bson.A   // the rest of the query
}

// newJoin returns nil unless the only token is the value of a field in find or in the first $match.
func newJoin(c *Config, q *query) *join {
	if len(q.values) != 1 || slices.ContainsFunc(q.parts, func(part *route.Template) bool { return len(part.Tokens()) > 0 }) {
		return nil
	}

	text, path := c.Aggregate, []string{"0", "$match"}
	if c.Find != "" {
		text, path = `[{"$match":`+c.Find+`}]`, nil
	}

	var parsed struct{ Stages []bson.Raw }
	if strings.Count(text, "${") != 1 || bson.UnmarshalExtJSON([]byte(`{"stages":`+text+`}`), false, &parsed) != nil || len(parsed.Stages) == 0 {
		return nil
	}

	filter, _ := parsed.Stages[0].Lookup("$match").DocumentOK()
	conditions, _ := filter.Elements()
	j, others, token := &join{}, bson.D{}, valuePattern.FindString(text)
	for _, condition := range conditions {
		switch field, value := condition.Key(), string(appendJSON(nil, condition.Value())); value {
		case token:
			j.field, j.path = field, slices.Concat(path, []string{field})
		case `{"$in":[` + token + `]}`:
			j.field, j.path = field, slices.Concat(path, []string{field, "$in", "0"})
		default:
			others = append(others, bson.E{Key: field, Value: condition.Value()})
		}
	}

	if j.field == "" {
		return nil
	}

	j.stages = bson.A{bson.M{"$match": others}}
	for _, stage := range parsed.Stages[1:] {
		j.stages = append(j.stages, stage)
	}

	j.stages = append(j.stages, bson.M{"$limit": 1})
	return j
}

// answer sets found, and clears the queries that it has answered. After an error, the others
// remain: single queries either work, as on servers before 5.0, or report it.
func (j *join) answer(ctx context.Context, coll *mongo.Collection, queries []bson.RawValue, found [][]byte) {
	var questions bson.A
	for n, q := range queries {
		// $lookup would match each element of an array.
		if value, err := bson.Raw(q.Value).LookupErr(j.path...); err == nil && value.Type != bson.TypeArray {
			questions = append(questions, bson.D{{Key: "n", Value: n}, {Key: "value", Value: value}})
		}
	}

	if len(questions) < 2 {
		return
	}

	cursor, err := coll.Aggregate(ctx, []bson.M{
		{"$limit": 1},
		{"$facet": bson.M{"one": bson.A{bson.M{"$count": "n"}}}}, // one document, also in an empty collection
		{"$project": bson.M{"question": bson.M{"$literal": questions}}},
		{"$unwind": "$question"},
		{"$lookup": bson.M{"from": coll.Name(), "localField": "question.value", "foreignField": j.field, "pipeline": j.stages, "as": "found"}},
	}, options.Aggregate().SetBatchSize(int32(len(questions)+1)))
	if err != nil {
		return
	}
	defer dial.CleanUp(cursor.Close)

	for cursor.Next(ctx) {
		n := cursor.Current.Lookup("question", "n").AsInt64()
		queries[n] = bson.RawValue{}
		if doc, err := cursor.Current.LookupErr("found", "0"); err == nil {
			found[n] = appendJSON(nil, doc)
		}
	}
}
