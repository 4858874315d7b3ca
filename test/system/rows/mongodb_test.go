//go:build servers

package rows_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/mqbridge/mqb/test/harness"
)

var mongoSystem = &system{
	name: "MongoDB", product: mongoDB, types: mongoTypes, numberType: newType("int").bare().into("Int32"), largeType: newType("string"), longestKey: 1,
	changeInput: "mongodb", connect: connectOnce(connectMongo),
}

// The literals are extended JSON.
var mongoTypes = []*columnType{
	newType("bool", "true", "false").bare().key().into("Bool"),
	integerType("int", 32, true).as(`{"$numberInt": "%s"}`),
	integerType("long", 64, true).as(`{"$numberLong": "%s"}`),
	newType("double", edgeFloats64...).with(notFinite, "NaN", "-Infinity").as(`{"$numberDouble": "%s"}`).or(randomFloat(64)).key().into("Float64"),
	newType("decimal", "0", "1.50", "-0.000000000000000001", "123456789012345678.123456789").with(notFinite, "NaN", "Infinity").with(manyDigits, "1E+100").
		as(`{"$numberDecimal": "%s"}`).or(randomDecimal(12, 12)).key().into("Decimal(60, 30)"),
	newType("string", edgeTexts...).with(nulCharacter, "a\x00b").or(randomText(30)).key(),
	newType("binData", "", "AA==", "YQ==", "QQ==", "3q2+7w==", "wyg=").as(`{"$binary": {"base64": "%s", "subType": "00"}}`).key(),
	newType("binData (UUID)", edgeUUIDs...).as(`{"$uuid": "%s"}`).or(randomUUID).key().into("UUID"),
	newType("objectId", "000000000000000000000000", "123456789012345678901234").as(`{"$oid": "%s"}`).or(randomHex(12, 12)).key(),
	newType("date", "0", "-1", "1706702400500", "2147483648000").with(distantYear, "-62135596800000", "253402300799999").with(extremeYear, "253402300800000").
		as(`{"$date": {"$numberLong": "%s"}}`).key().into("DateTime64(3, 'Asia/Tokyo')"),
	newType("timestamp", `{"t": 1, "i": 2}`, `{"t": 4294967295, "i": 1}`).as(`{"$timestamp": %s}`).key(),
	newType("regex", `{"pattern": "^a\\.", "options": "i"}`).as(`{"$regularExpression": %s}`),
	newType("javascript", "f(1)").as(`{"$code": "%s"}`),
	newType("minKey", `{"$minKey": 1}`).bare(),
	newType("object", "{}", `{"b": 1, "a": {"c": [null, "é"]}}`, `{"b": 2}`, `{"payload": "x", "metadata": {}}`,
		`{"l": {"$numberLong": "5"}, "d": {"$numberDouble": "1.0"}, "at": {"$date": "2024-01-31T12:00:00.5Z"}, "id": {"$oid": "123456789012345678901234"}}`).bare().key(),
	newType("array", "[]", `[1, "a", null, [2.5], {"b": true}]`, `[{"$numberLong": "9007199254740993"}, {"$numberDecimal": "1.50"}]`).bare(),
}

// mongoDatabase implements database.
type mongoDatabase struct {
	*mongo.Database
	server *harness.MongoServer
}

func connectMongo(t *testing.T) *databases {
	server := harness.SecuredMongo(t)
	client, err := mongo.Connect(options.Client().ApplyURI(server.URL("")))
	must(t, err)
	harness.AtEnd(func() { _ = client.Disconnect(context.Background()) })

	return &databases{source: &mongoDatabase{client.Database("source"), server}, created: &mongoDatabase{client.Database("target"), server}}
}

func (d *mongoDatabase) create(t *testing.T, name string, _ *table) {
	must(t, d.CreateCollection(t.Context(), name))
}

func (d *mongoDatabase) drop(t *testing.T, name string) {
	must(t, d.Collection(name).Drop(context.Background()))
}

func (d *mongoDatabase) apply(t *testing.T, source *table, changes []change) {
	for _, next := range changes {
		if err := applyToCollection(t.Context(), d.Collection(source.name), next); !mongo.IsDuplicateKeyError(err) {
			must(t, err)
		}
	}
}

func applyToCollection(ctx context.Context, collection *mongo.Collection, next change) error {
	quote := func(text string) string {
		quoted, _ := json.Marshal(text)
		return string(quoted)
	}

	var members []string
	for i, c := range next.columns {
		members = append(members, quote(c.name)+": "+c.typ.literal(next.values[i], quote))
	}

	var fields bson.D
	err := bson.UnmarshalExtJSON([]byte("{"+strings.Join(members, ", ")+"}"), false, &fields)
	if err != nil {
		return err
	}

	filter := bson.M{numberColumn: next.number}
	switch {
	case next.op == opInsert:
		_, err = collection.InsertOne(ctx, fields)
	case next.op == opDelete:
		_, err = collection.DeleteOne(ctx, filter)
	case next.op == opTruncate:
		_, err = collection.DeleteMany(ctx, bson.M{})
	case slices.ContainsFunc(fields, func(field bson.E) bool { return field.Key == "_id" }):
		err = moveDocument(ctx, collection, filter, fields)
	default:
		err = updateDocument(ctx, collection, filter, fields)
	}

	return err
}

// updateDocument removes the fields that become null.
func updateDocument(ctx context.Context, collection *mongo.Collection, filter bson.M, fields bson.D) error {
	set, unset := bson.D{}, bson.D{}
	for _, field := range fields {
		if field.Value == nil {
			unset = append(unset, field)
		} else {
			set = append(set, field)
		}
	}

	_, err := collection.UpdateOne(ctx, filter, bson.M{"$set": set, "$unset": unset})
	return err
}

// moveDocument inserts a changed copy and deletes the original, since an _id can't be updated.
func moveDocument(ctx context.Context, collection *mongo.Collection, filter bson.M, fields bson.D) error {
	var document bson.D
	if err := collection.FindOne(ctx, filter).Decode(&document); err == mongo.ErrNoDocuments {
		return nil
	} else if err != nil {
		return err
	}

	oldID := document[0]
	document = slices.DeleteFunc(document, func(old bson.E) bool {
		return slices.ContainsFunc(fields, func(field bson.E) bool { return field.Key == old.Key })
	})
	if _, err := collection.InsertOne(ctx, append(document, fields...)); err != nil {
		return err
	}

	_, err := collection.DeleteOne(ctx, bson.D{oldID})
	return err
}

// read gives a field the types of all its values.
func (d *mongoDatabase) read(t *testing.T, name string) (rows []row, types map[string]string) {
	cursor, err := d.Collection(name).Find(t.Context(), bson.M{})
	must(t, err)

	var documents []bson.Raw
	must(t, cursor.All(t.Context(), &documents))

	seen := map[string]map[string]bool{}
	for _, document := range documents {
		rows = append(rows, valueOfBSON(bson.RawValue{Type: bson.TypeEmbeddedDocument, Value: document}).fields)
		elements, _ := document.Elements()
		for _, element := range elements {
			if seen[element.Key()] == nil {
				seen[element.Key()] = map[string]bool{}
			}

			if element.Value().Type != bson.TypeNull {
				seen[element.Key()][mongoTypeNames[element.Value().Type]] = true
			}
		}
	}

	types = map[string]string{}
	for field, names := range seen {
		types[field] = strings.Join(slices.Sorted(maps.Keys(names)), ", ")
	}

	return rows, types
}

var mongoTypeNames = map[bson.Type]string{
	bson.TypeBoolean: "bool", bson.TypeInt32: "int", bson.TypeInt64: "long", bson.TypeDouble: "double", bson.TypeDecimal128: "decimal",
	bson.TypeString: "string", bson.TypeBinary: "binData", bson.TypeObjectID: "objectId", bson.TypeDateTime: "date", bson.TypeTimestamp: "timestamp",
	bson.TypeRegex: "regex", bson.TypeJavaScript: "javascript", bson.TypeMinKey: "minKey", bson.TypeEmbeddedDocument: "object", bson.TypeArray: "array",
}

func (d *mongoDatabase) input(t *testing.T, _ string, source *table, _ bool) settings {
	return settings{"mongodb": settings{"url": d.server.InputURL(t, d.Database, source.name), "database": d.Name(), "collection": source.name}}
}

func (d *mongoDatabase) output(t *testing.T, name string, source *table, _ bool) settings {
	output := settings{"database": d.Name(), "collection": name, "format": "raw", "on_inexact": "fail"}
	if source.key[0].name == "_id" {
		output["url"] = d.server.OutputURL(t, d.Database, name)
	} else {
		output["url"], output["key"] = d.server.OutputURL(t, d.Database, name, "listIndexes", "createIndex"), source.keyNames()
	}

	return settings{"mongodb": output}
}

func valueOfBSON(raw bson.RawValue) value {
	v := value{kind: kindBSON, text: raw.String(), exact: fmt.Sprintf("%d %s", raw.Type, raw.Value), isBSON: true}
	switch raw.Type {
	case bson.TypeNull:
		v.kind, v.text = kindNull, ""
	case bson.TypeBoolean:
		v.kind = kindBool
	case bson.TypeInt32, bson.TypeInt64:
		v.kind, v.text = kindNumber, strconv.FormatInt(raw.AsInt64(), 10)
	case bson.TypeDecimal128:
		v.kind, v.text = kindNumber, raw.Decimal128().String()
	case bson.TypeDouble:
		v.kind, v.text = kindFloat64, fmt.Sprint(raw.Double())
	case bson.TypeString:
		v.kind, v.text = kindText, raw.StringValue()
	case bson.TypeObjectID:
		v.kind, v.text = kindText, raw.ObjectID().Hex()
	case bson.TypeDateTime:
		v.kind, v.text = kindMoment, time.UnixMilli(raw.DateTime()).UTC().Format(milliseconds)
	case bson.TypeBinary:
		subtype, data := raw.Binary()
		v.kind, v.text = kindBytes, string(data)
		if subtype == bson.TypeBinaryUUID {
			v.kind, v.text = kindUUID, uuid.UUID(data).String()
		}
	case bson.TypeArray:
		v.kind = kindArray
		items, _ := raw.Array().Values()
		for _, item := range items {
			v.items = append(v.items, valueOfBSON(item))
		}
	case bson.TypeEmbeddedDocument:
		v.kind, v.fields = kindObject, map[string]value{}
		elements, _ := raw.Document().Elements()
		for _, element := range elements {
			v.fields[element.Key()] = valueOfBSON(element.Value())
		}
	}

	return v
}

func parseExtendedJSON(text string) (value, bool) {
	var document bson.Raw
	if err := bson.UnmarshalExtJSON([]byte(`{"v": `+text+`}`), false, &document); err != nil {
		return value{}, false
	}

	return valueOfBSON(document.Lookup("v")), true
}
