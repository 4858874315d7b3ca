package mongodb

import (
	"cmp"
	"context"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/internal/db"
)

// Collection is an entry of ListCollections.
type Collection struct {
	Name string `bson:"name"`
	// Type is collection, view or timeseries.
	Type    string   `bson:"type"`
	Options bson.Raw `bson:"options"`
	Info    struct {
		UUID bson.Binary `bson:"uuid"`
	} `bson:"info"`
}

// ListCollections returns the collections and views that match a filter, sorted by name.
func ListCollections(ctx context.Context, database *mongo.Database, filter bson.M, settings ...options.Lister[options.ListCollectionsOptions]) (collections []Collection, err error) {
	cursor, err := database.ListCollections(ctx, filter, settings...)
	if err != nil {
		return nil, err
	}

	err = cursor.All(ctx, &collections)
	slices.SortFunc(collections, func(a, b Collection) int { return cmp.Compare(a.Name, b.Name) })
	return collections, err
}

// FindCollection returns nil if there is none with the name.
func FindCollection(ctx context.Context, database *mongo.Database, name string) (*Collection, error) {
	found, err := ListCollections(ctx, database, bson.M{"name": name})
	if err != nil || len(found) == 0 {
		return nil, err
	}

	return &found[0], nil
}

// IsView reports whether it has no documents of its own.
func (c *Collection) IsView() bool { return c.Type == "view" }

// Has reports whether the collection has an option.
func (c *Collection) Has(option string) bool { return !c.Options.Lookup(option).IsZero() }

// Pick returns those of some options that the collection has.
func (c *Collection) Pick(names ...string) bson.D {
	picked := bson.D{}
	for _, name := range names {
		if c.Has(name) {
			picked = append(picked, bson.E{Key: name, Value: c.Options.Lookup(name)})
		}
	}

	return picked
}

// Obstacle says what kind of collection this is, if a sync can't read or write it.
func (c *Collection) Obstacle() string {
	isCapped, _ := c.Options.Lookup("capped").BooleanOK()
	switch {
	case c.IsView():
		return "a view"
	case c.Type == "timeseries":
		return "a time series, which has no change stream"
	case isCapped:
		return "capped, so no transaction can write it"
	case c.Has("encryptedFields"):
		return "encrypted for queries"
	}

	return ""
}

var copiedOptions = []string{"collation", "clusteredIndex"}

// AsCopied returns the collection with the options that a sync gives to its copy.
func (c *Collection) AsCopied() *Collection {
	copied := *c
	copied.Options, _ = bson.Marshal(c.Pick(copiedOptions...)) // its values come from the server
	return &copied
}

// Describe returns a collection as a table. The Details of _id have the options that can't be changed later.
func (c *Collection) Describe(ctx context.Context, database *mongo.Database, name db.Name) (table *db.Table, err error) {
	table = NewTable(name)
	table.Columns[IDColumn].Details = FormatJSON(c.Pick(copiedOptions...))
	if c.Obstacle() == "" {
		table.Indexes, err = c.ListIndexes(ctx, database)
	}

	return table, err
}

// ReadIndexes returns the specifications of all indexes of a collection.
func ReadIndexes(ctx context.Context, coll *mongo.Collection) (specifications []bson.Raw, err error) {
	cursor, err := coll.Indexes().List(ctx)
	if err == nil {
		err = cursor.All(ctx, &specifications)
	}

	return specifications, err
}

// ListIndexes describes the indexes other than that of _id.
func (c *Collection) ListIndexes(ctx context.Context, database *mongo.Database) (indexes []db.Index, err error) {
	specifications, err := ReadIndexes(ctx, database.Collection(c.Name))
	for _, specification := range specifications {
		name, _ := specification.Lookup("name").StringValueOK()
		if name == "_id_" || !specification.Lookup("clustered").IsZero() {
			continue
		}

		var definition bson.D
		for field := range FieldsOf(specification) {
			if key := field.Key(); !slices.Contains([]string{"name", "v", "ns", "background"}, key) {
				definition = append(definition, bson.E{Key: key, Value: specification.Lookup(key)})
			}
		}

		// The server leaves this one out, and a new index would get that of the collection.
		if c.Has("collation") && specification.Lookup("collation").IsZero() {
			definition = append(definition, bson.E{Key: "collation", Value: bson.M{"locale": "simple"}})
		}

		slices.SortFunc(definition, func(a, b bson.E) int { return cmp.Compare(a.Key, b.Key) })
		indexes = append(indexes, db.Index{Name: name, IsUnique: IsTrue(specification.Lookup("unique")), Native: FormatJSON(definition), Rule: ruleOf(definition)})
	}

	return indexes, err
}

// DeferredOptions are left out of indexes until the sync is finished. A document may arrive ahead of its time,
// and collide with one whose change is still to come. And expired documents are deleted by the source.
var DeferredOptions = []string{"unique", "prepareUnique", "expireAfterSeconds"}

// ruleOf leaves out the options of an index that refuse no document.
func ruleOf(definition bson.D) string {
	return FormatJSON(slices.DeleteFunc(slices.Clone(definition), func(option bson.E) bool { return option.Key == "hidden" || option.Key == "expireAfterSeconds" }))
}

// IsTrue also accepts a number, as old drivers wrote it.
func IsTrue(value bson.RawValue) bool {
	truth, _ := value.BooleanOK()
	number, _ := value.AsInt64OK()
	return truth || number != 0
}

// FormatJSON returns canonical extended JSON.
func FormatJSON(document bson.D) string {
	text, _ := bson.MarshalExtJSON(document, true, false) // its values come from the server
	return string(text)
}

// ParseJSON reads the result of FormatJSON. "" has no fields.
func ParseJSON(text string) (document bson.D, err error) {
	err = bson.UnmarshalExtJSON([]byte(cmp.Or(text, "{}")), true, &document)
	return document, err
}

// HasField reports whether a document has a field.
func HasField(document bson.D, name string) bool {
	return slices.ContainsFunc(document, func(field bson.E) bool { return field.Key == name })
}

// DropIndex returns the command that drops an index.
func DropIndex(table db.Name, index string) bson.D {
	return bson.D{{Key: "dropIndexes", Value: table.Table}, {Key: "index", Value: index}}
}
