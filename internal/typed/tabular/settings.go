package tabular

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Settings are the keys of an output whose files have a schema.
type Settings struct {
	Schema    route.Ordered `yaml:"schema" doc:"Output: the types of fields, in the order of their columns, such as {id: int64, price: \"decimal(12,2)\"}. Other fields get their types from the input or from their values."`
	Bytes     string        `yaml:"bytes" default:"text" enum:"text|base64|hex" doc:"Output: how a string spells a field that has the type bytes in schema. text: the string's own bytes. Inputs with types need no setting."`
	OnInexact string        `yaml:"on_inexact" enum:"fail|round" doc:"Output: what to do with a value that its type in schema would change, such as 1.005 in decimal(12,2). fail applies on_error to the record. round stores the nearest value. Unset, only negligible digits are rounded."`

	Compatibility string `yaml:"compatibility" enum:"spark" doc:"Output, Parquet: spark writes only types that Spark reads. UUIDs, times of day and columns without values become strings. Timestamps have at most microseconds. A finer one is a bad record, unless on_inexact is round."`

	isForTable bool
}

// ForTable returns the settings of a Survey whose Guesses choose the types of a table.
func ForTable() Settings { return Settings{isForTable: true} }

// Keys returns the keys that differ from their defaults.
func (s Settings) Keys() (keys []string) {
	if len(s.Schema) > 0 {
		keys = append(keys, "schema")
	}

	if s.Bytes != "" && s.Bytes != "text" {
		keys = append(keys, "bytes")
	}

	if s.OnInexact == "round" {
		keys = append(keys, "on_inexact")
	}

	if s.Compatibility != "" {
		keys = append(keys, "compatibility")
	}

	return keys
}

// Validate checks the schema, and refuses settings that would have no effect. Errors begin with the key.
func (s Settings) Validate() error {
	root, err := s.givenSchema()
	switch {
	case err != nil:
		return err
	case slices.Contains(s.Keys(), "bytes") && !hasBytes(root):
		return errors.New("bytes: no field of schema has the type bytes (add one, or remove the setting)")
	case s.isForSpark():
		return checkGivenForSpark(root)
	case s.OnInexact == "round" && len(s.Schema) == 0:
		return errors.New("on_inexact: only the types in schema round values (add schema, or remove the setting)")
	}

	return nil
}

func hasBytes(f *field) bool {
	return f.column.Type == message.TypeBytes || slices.ContainsFunc(f.children, hasBytes)
}

func (s Settings) givenSchema() (*field, error) {
	root, err := givenField("schema", s.Schema, 0)
	if err == nil && !isWithinLimits(root) {
		return nil, fmt.Errorf("schema: it has more than %d fields, or more than %d KiB with their names", maxFields, maxStateBytes>>10)
	}

	return root, err
}

// givenField reads the text of a type, or a mapping, which is a struct.
func givenField(path string, value any, depth int) (*field, error) {
	if text, ok := value.(string); ok {
		parsed, err := parseType(text, depth)
		if err != nil {
			return nil, fmt.Errorf("%s: %q is not a type: %w", path, shorten(text), err)
		}

		return parsed, nil
	}

	members, ok := value.(route.Ordered)
	switch {
	case !ok:
		return nil, fmt.Errorf("%s: expected a type such as int64 or list<string>, or a mapping of fields", path)
	case depth >= maxDepth:
		return nil, fmt.Errorf("%s: %w", path, errTooDeep)
	}

	parent := givenNested(kindStruct)
	for _, entry := range members {
		member, err := givenField(path+"."+entry.Key, entry.Value, depth+1)
		if err != nil {
			return nil, err
		}

		if err := parent.addGiven(entry.Key, member); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}

	return parent, nil
}

func givenNested(kind traits) *field {
	nested := newField("", shape{traits: kind})
	nested.isGiven, nested.children = true, nil

	return nested
}

func (f *field) addGiven(name string, child *field) error {
	if _, ok := f.indexes[name]; ok {
		return fmt.Errorf("the field %q occurs twice", name)
	}

	child.name = name
	f.addMember(child)

	return nil
}
