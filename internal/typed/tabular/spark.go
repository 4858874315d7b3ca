package tabular

import (
	"fmt"
	"iter"
	"strings"

	"github.com/mqbridge/mqb/message"
)

func (s Settings) isForSpark() bool { return s.Compatibility == "spark" }

// fileSchema returns a schema as readers see it.
func (s Settings) fileSchema(root *field) *field {
	if s.isForSpark() {
		return root.forSpark().withoutNullTypes()
	}

	return root
}

// sparkType returns the replacement of a type that Spark refuses in Parquet.
func sparkType(column message.Column) (_ message.Column, isReplaced bool) {
	switch {
	case column.Type == message.TypeUUID, column.Type == message.TypeTime:
		column = message.Column{Type: message.TypeText}
	case kindOf(&column)&(kindTimestamp|kindInstant) != 0 && column.Scale == nanoseconds:
		column.Scale = microseconds
	default:
		return column, false
	}

	column.Native = typeName(&column)

	return column, true
}

// forSpark returns a schema with the same shapes, and with types that Spark reads.
func (f *field) forSpark() *field {
	root := f.clone()
	for _, inner := range root.descendants() {
		inner.column, inner.isReplaced = sparkType(inner.column)
	}

	return root
}

// withoutNullTypes returns a schema in which the fields without values are strings.
func (f *field) withoutNullTypes() *field {
	root := f.clone()
	for _, inner := range root.descendants() {
		if inner.column.Type == message.TypeUnknown {
			inner.setShape(textShape)
		}
	}

	return root
}

// descendants lists all fields below f, with their paths.
func (f *field) descendants() iter.Seq2[string, *field] {
	return func(yield func(string, *field) bool) { f.walk("", yield) }
}

func (f *field) walk(prefix string, yield func(string, *field) bool) bool {
	for _, child := range f.children {
		if path := prefix + child.name; !yield(path, child) || !child.walk(path+".", yield) {
			return false
		}
	}

	return true
}

func checkGivenForSpark(root *field) error {
	for path, given := range root.descendants() {
		if other, isReplaced := sparkType(given.column); isReplaced {
			return fmt.Errorf("schema.%s: Spark can't read %s (use %s, or remove compatibility)", path, given.column.Native, other.Native)
		}
	}

	return nil
}

// warnOfSpark names the columns because of which Spark would refuse a file.
func (e *Encoder) warnOfSpark() {
	paths := map[string]string{}
	for path, inner := range e.current.stored.descendants() {
		if other, isReplaced := sparkType(inner.column); isReplaced {
			e.warn("Spark can't read column %q of type %s (on the output, compatibility: spark writes it as %s)", path, inner.column.Native, other.Native)
		}

		folded := strings.ToLower(path)
		if twin, ok := paths[folded]; ok && twin != path && e.settings.isForSpark() {
			e.warn("Spark takes the columns %q and %q for the same (rename one, or set spark.sql.caseSensitive)", twin, path)
		}

		paths[folded] = path
	}
}
