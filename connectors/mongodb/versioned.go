package mongodb

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/route"
)

// With the key version, each record is one upsert that compares the versions in the server. So partitions need no
// order among themselves. If two insert the same key, its unique index stops one of them, which is then repeated:
// by the server, or as a part of its transaction.

// validateVersion refuses the key version where it has no effect, or can't hold.
func (c *Config) validateVersion(side route.Side) (errs []error) {
	refuse := func(why, hint string) { route.NewRefuser(&errs)(true, "version", why, hint) }

	switch key := c.changeKey(); {
	case c.Version == "":
	case side == route.Input || c.answers() || c.ReportOutcome:
		refuse("needs an output that changes documents", "remove it")
	case c.Format != formatRaw:
		refuse("needs an output with format: raw", "")
	case key == nil || c.Key == nil && c.IDField == "":
		refuse("needs key, or an id_field of payload fields, since it compares documents with the same key", "add key, or remove version")
	case !isPlainName(c.Version):
		refuse("must name a top-level field, without a dot or a leading $", "")
	case c.Version == "_id" || slices.Contains(key, c.Version):
		refuse(fmt.Sprintf("%q identifies the document, so it never changes", c.Version), "use a field outside of the key")
	case c.Operation != "":
		refuse("cannot be combined with operation, since deletes and partial updates can't be compared", "remove one of them")
	case c.Marks():
		refuse("cannot be combined with on_delete: mark, since a delete has no version of its own", "remove one of them")
	}

	return errs
}

var (
	errVersionedDelete = cause.Blame(cause.Setup, errors.New("the output has a version, and a delete or a truncate has none to compare (remove version)"))
	errVersionedUpdate = cause.Blame(cause.Setup, errors.New("the output has a version, so it takes only whole rows, "+
		"but this update changes its key or lacks unchanged values (remove version)"))
)

// versionedAction returns the action for an output with a version, given the one without.
func versionedAction(plain action, change *changes.Edit) (action, error) {
	switch {
	case plain == actionSkip:
		return plain, nil
	case change.Action != changes.ActionWrite:
		return 0, errVersionedDelete
	case plain == actionRewrite || len(change.Omitted) > 0 || change.MayLackFields:
		return 0, errVersionedUpdate
	case plain == actionPut:
		return actionReplace, nil // most keys exist
	}

	return plain, nil
}

// finerThanMillis matches a {"$date": …} that loses digits when it is stored.
var finerThanMillis = regexp.MustCompile(`^\{[^}]*:\d\d\.\d{3}0*[1-9]`)

// checkRecordVersion refuses a document whose version is missing, has been rounded, or has no place in the order.
func (c *Config) checkRecordVersion(doc bson.Raw, payload []byte) (err error) {
	field := c.Version

	switch version := doc.Lookup(field); {
	case version.IsZero() || version.Type == bson.TypeNull:
		err = fmt.Errorf("version %q is missing or null", field)
	case version.Type == bson.TypeString && !c.hasNativeTypes():
		err = fmt.Errorf(`version %q is a text, in which "9" comes after "10" (set value_types: native, with which the step cast can give it a type)`, field)
	case version.Type == bson.TypeString:
		err = fmt.Errorf(`version %q is a text, in which "9" comes after "10" (cast it to int, decimal or timestamptz in a step)`, field)
	case version.Type == bson.TypeDateTime && finerThanMillis.Match(memberOf(payload, field)):
		err = fmt.Errorf("version %q is finer than the milliseconds of a MongoDB date, and a version is never rounded (send it as a number, such as microseconds since 1970)", field)
	case version.Type != bson.TypeDateTime && !isFiniteNumber(version):
		err = fmt.Errorf("version %q is not a finite number or a date", field)
	default:
		return nil
	}

	return cause.InField(field, err)
}

func memberOf(payload []byte, name string) []byte {
	start, end := jsontext.FindMember(payload, name)
	return payload[start:end]
}

func isFiniteNumber(value bson.RawValue) bool {
	if f, ok := value.DoubleOK(); ok {
		return !math.IsNaN(f) && !math.IsInf(f, 0)
	}

	if d, ok := value.Decimal128OK(); ok {
		return !d.IsNaN() && d.IsInf() == 0
	}

	return value.IsNumber()
}

// versionTest has the expressions that compare a record with the stored document.
type versionTest struct {
	field string
	// ifNumber and ifDate return the stored version, to compare it with a number or a date.
	ifNumber, ifDate bson.Raw
}

// newVersionTest returns nil without a field.
func newVersionTest(field string) *versionTest {
	if field == "" {
		return nil
	}

	// The server orders values of different types by their type, so a stored text would win against all numbers. A
	// pipeline can't raise an error of its own, but it fails with codeConversionFailure if it takes "string" for a number.
	storedAs := func(types ...string) bson.Raw {
		storedType := bson.M{"$type": "$" + field}
		isComparable := bson.M{"$in": bson.A{storedType, append(types, "missing", "null")}}
		expression, _ := bson.Marshal(bson.M{"$cond": bson.A{isComparable, "$" + field, bson.M{"$toInt": storedType}}}) // it has only texts
		return expression
	}

	return &versionTest{field: field, ifNumber: storedAs("int", "long", "double", "decimal"), ifDate: storedAs("date")}
}

// appendUpsert is appendReplace for a document that leaves one with a higher version as it is. Null and
// a missing field are lower than all numbers and dates.
func (v *versionTest) appendUpsert(dst, filter []byte, doc bson.Raw, merges, mayInsert bool) []byte {
	offered, stored := doc.Lookup(v.field), v.ifNumber
	if offered.Type == bson.TypeDateTime {
		stored = v.ifDate
	}

	start := len(dst)
	dst = appendFlag(appendDocumentField(append(dst, 0, 0, 0, 0), "q", filter), "upsert", mayInsert)
	dst, pipeline := beginDocument(dst, bson.TypeArray, "u")
	dst, stage := beginDocument(dst, bson.TypeEmbeddedDocument, "0")
	dst, root := beginDocument(dst, bson.TypeEmbeddedDocument, "$replaceWith")
	dst, choice := beginDocument(dst, bson.TypeEmbeddedDocument, "$cond")

	dst, test := beginDocument(dst, bson.TypeEmbeddedDocument, "if")
	dst, operands := beginDocument(dst, bson.TypeArray, "$gt")
	dst = append(appendHeader(appendDocumentField(dst, "0", stored), offered.Type, "1"), offered.Value...)
	dst = endDocument(endDocument(dst, operands), test)

	dst = appendText(appendHeader(dst, bson.TypeString, "then"), []byte("$$ROOT"))
	dst, replacement := beginDocument(dst, bson.TypeEmbeddedDocument, "else")
	dst = appendReplacement(dst, doc, merges)

	for _, opened := range [...]int{replacement, choice, root, stage, pipeline, start} {
		dst = endDocument(dst, opened)
	}

	return dst
}

// otherTypeError is the error of a record whose version has another type than the stored one.
func (v *versionTest) otherTypeError() error {
	return cause.InField(v.field, fmt.Errorf("version %q can't be compared: the stored document has another type in that field (convert the field in the collection)", v.field))
}
