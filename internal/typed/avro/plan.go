package avro

import (
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/sparkcalendar"
	"github.com/mqbridge/mqb/message"
)

// kind says how a value is converted.
type kind uint8

const (
	kindNull kind = iota
	kindBoolean
	kindInt
	kindLong
	kindFloat
	kindDouble
	kindBytes
	kindString
	kindFixed
	kindEnum
	kindArray
	kindMap
	kindRecord
	kindUnion

	// Logical types.
	kindDecimal
	kindBigDecimal
	kindVariableDecimal // Debezium's record of scale and value
	kindUUID
	kindDate
	kindTime
	kindTimestamp
	kindInstant
	kindDuration
	kindJSON

	// These occur only in plans for decoding.
	kindNoted // the element, as a branch of a union
	kindPromoted
	kindResolvedRecord
	kindMismatch
)

var baseNames = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string", "fixed", "enum", "array", "map", "record", "union"}

// node is a compiled type. Recursive types form cycles.
type node struct {
	kind kind
	base kind // without the logical type
	// isEmpty means that values take no bytes.
	isEmpty    bool
	isDebezium bool

	fields   []field
	element  *node // of an array or a map
	branches []*node
	symbols  []string // as JSON; "" if the reader's schema lacks it
	size     int      // of a fixed
	// perSecond is the number of units of a time in a second.
	perSecond int64
	// legacyZone is set for the dates and instants of a file in Spark's legacy calendar.
	legacyZone *sparkcalendar.Zone

	// column describes a scalar. Other types have only Native.
	column  message.Column
	name    string
	aliases []string
	// indexes finds symbols, and fields by name or alias.
	indexes       map[string]int
	defaultSymbol *string

	// nullBranch is the index of null in a union, or -1. candidates are the other branches, best first.
	nullBranch int
	candidates []int
	// notedBranches has the plans of the branches, if there are several candidates.
	notedBranches []*node

	shape         uint64 // of a record; see shapeOf
	onlyNonFinite bool   // of a kindNoted: only values such as "NaN" need a note
	hasTwin       bool   // of a kindNoted: another branch has the same shape

	readerFields []readerField // of a kindResolvedRecord
	mismatch     error         // of a kindMismatch

	connect connectType
}

type field struct {
	prefix   string // such as `,"name":`
	node     *node
	name     string // in JSON
	avroName string // differs only if Avro forbids the name
	aliases  []string

	hasDefault     bool
	encodedDefault []byte
}

// withoutNull returns the only other branch of a union with null, or else n.
func (n *node) withoutNull() *node {
	if len(n.candidates) == 1 {
		return n.branches[n.candidates[0]]
	}

	return n
}

func (n *node) isNullable() bool {
	return n.kind == kindNull || n.kind == kindUnion && n.nullBranch >= 0
}

func (n *node) isScalar() bool { return n.kind < kindArray || n.kind > kindUnion }

func (n *node) isNamed() bool {
	return n.base == kindRecord || n.base == kindEnum || n.base == kindFixed
}

// branchName is the name of a type in a union, as in Avro's own JSON encoding.
func (n *node) branchName() string {
	if n.isNamed() {
		return n.name
	}

	return baseNames[n.base]
}

func fullName(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, ".")
	}

	return namespace + "." + name
}

func splitName(full string) (namespace, name string) {
	dot := strings.LastIndexByte(full, '.')
	return full[:max(dot, 0)], full[dot+1:]
}

func quote(text string) string { return string(jsontext.AppendString(nil, []byte(text))) }
