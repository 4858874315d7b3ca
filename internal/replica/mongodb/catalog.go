package mongodb

import (
	"cmp"
	"context"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/internal/db"
)

// collection is an entry of listCollections.
type collection struct {
	Name string `bson:"name"`
	// Type is collection, view or timeseries.
	Type    string   `bson:"type"`
	Options bson.Raw `bson:"options"`
	Info    struct {
		UUID bson.Binary `bson:"uuid"`
	} `bson:"info"`
}

func listCollections(ctx context.Context, database *mongo.Database, filter bson.M) (collections []collection, err error) {
	cursor, err := database.ListCollections(ctx, filter)
	if err != nil {
		return nil, err
	}

	err = cursor.All(ctx, &collections)
	slices.SortFunc(collections, func(a, b collection) int { return cmp.Compare(a.Name, b.Name) })
	return collections, err
}

// findCollection returns nil if there is none with the name.
func findCollection(ctx context.Context, database *mongo.Database, name string) (*collection, error) {
	found, err := listCollections(ctx, database, bson.M{"name": name})
	if err != nil || len(found) == 0 {
		return nil, err
	}

	return &found[0], nil
}

func (c *collection) isView() bool { return c.Type == "view" }

func (c *collection) has(option string) bool { return !c.Options.Lookup(option).IsZero() }

// pick returns those of some options that the collection has.
func (c *collection) pick(names ...string) bson.D {
	picked := bson.D{}
	for _, name := range names {
		if c.has(name) {
			picked = append(picked, bson.E{Key: name, Value: c.Options.Lookup(name)})
		}
	}

	return picked
}

// obstacle says what kind of collection this is, if a sync can't read or write it.
func (c *collection) obstacle() string {
	isCapped, _ := c.Options.Lookup("capped").BooleanOK()
	switch {
	case c.isView():
		return "a view"
	case c.Type == "timeseries":
		return "a time series, which has no change stream"
	case isCapped:
		return "capped, so no transaction can write it"
	case c.has("encryptedFields"):
		return "encrypted for queries"
	}

	return ""
}

// describe returns a collection as a table. The Details of _id have the options that can't be changed later.
func (c *collection) describe(ctx context.Context, database *mongo.Database, name db.Name) (table *db.Table, err error) {
	table = newTable(name)
	table.Columns[idColumn].Details = formatJSON(c.pick("collation", "clusteredIndex"))
	if c.obstacle() == "" {
		table.Indexes, err = c.listIndexes(ctx, database)
	}

	return table, err
}

func (c *collection) listIndexes(ctx context.Context, database *mongo.Database) (indexes []db.Index, err error) {
	var specifications []bson.Raw
	cursor, err := database.Collection(c.Name).Indexes().List(ctx)
	if err == nil {
		err = cursor.All(ctx, &specifications)
	}

	for _, specification := range specifications {
		name, _ := specification.Lookup("name").StringValueOK()
		if name == "_id_" || !specification.Lookup("clustered").IsZero() {
			continue
		}

		var definition bson.D
		for field := range fieldsOf(specification) {
			if key := field.Key(); !slices.Contains([]string{"name", "v", "ns", "background"}, key) {
				definition = append(definition, bson.E{Key: key, Value: specification.Lookup(key)})
			}
		}

		// The server leaves this one out, and a new index would get that of the collection.
		if c.has("collation") && specification.Lookup("collation").IsZero() {
			definition = append(definition, bson.E{Key: "collation", Value: bson.M{"locale": "simple"}})
		}

		slices.SortFunc(definition, func(a, b bson.E) int { return cmp.Compare(a.Key, b.Key) })
		indexes = append(indexes, db.Index{Name: name, IsUnique: isTrue(specification.Lookup("unique")), Native: formatJSON(definition)})
	}

	return indexes, err
}

// isTrue also accepts a number, as old drivers wrote it.
func isTrue(value bson.RawValue) bool {
	truth, _ := value.BooleanOK()
	number, _ := value.AsInt64OK()
	return truth || number != 0
}

// formatJSON returns canonical extended JSON.
func formatJSON(document bson.D) string {
	text, _ := bson.MarshalExtJSON(document, true, false) // its values come from the server
	return string(text)
}

// parseJSON reads the result of formatJSON. "" has no fields.
func parseJSON(text string) (document bson.D, err error) {
	err = bson.UnmarshalExtJSON([]byte(cmp.Or(text, "{}")), true, &document)
	return document, err
}

func hasField(document bson.D, name string) bool {
	return slices.ContainsFunc(document, func(field bson.E) bool { return field.Key == name })
}

// fieldOf returns one field of a result of formatJSON, in a form that can be compared.
func fieldOf(text, name string) string {
	document, _ := parseJSON(text)
	return formatJSON(slices.DeleteFunc(document, func(field bson.E) bool { return field.Key != name }))
}
