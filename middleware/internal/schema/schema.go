// Package schema checks JSON records against a JSON schema, and converts their values to its types.
// Its errors name the field and never show its value.
package schema

import (
	"bytes"
	"errors"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// Options say how a record may be changed so that it matches.
type Options struct {
	// Coerce converts values to the types of the schema if no information is lost.
	Coerce bool
	// Defaults adds the defaults of the schema for missing fields, and for null if it is not allowed.
	Defaults bool
	// EmptyAsNull treats empty strings in fields of the schema as null.
	EmptyAsNull bool
}

// Schema is a compiled schema. Immutable and safe for concurrent use.
type Schema struct {
	tree *treeSchema
	flat *flatSchema // nil if the schema needs the tree

	partial func() *Schema // see AppendPartial
}

// Compile compiles a schema in JSON. It can only reference itself.
func Compile(text []byte, options Options) (*Schema, error) {
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return nil, err
	}

	// The library validates all schemas, including those that flatSchema can apply.
	s := &Schema{partial: sync.OnceValue(func() *Schema { return compilePartial(text, options) })}
	if s.tree, err = compileTree(doc, options); err != nil {
		return nil, errors.New(strings.ReplaceAll(err.Error(), "\n", " "))
	}

	if flat, ok := compileFlat(dialectSchema(doc, false), options); ok {
		s.flat = flat
	}

	return s, nil
}

// Converter applies a schema for one worker. Not safe for concurrent use.
type Converter struct {
	tree *treeSchema
	flat *flatState // nil if the schema needs the tree
}

// NewConverter returns a new Converter for the schema.
func (s *Schema) NewConverter() *Converter {
	if s.flat == nil {
		return &Converter{tree: s.tree}
	}

	return &Converter{flat: newFlatState(s.flat)}
}

// Append appends the converted record src to dst. If a name appears twice, its last value counts.
// After an error, the bytes after the old length of dst are undefined.
func (c *Converter) Append(dst, src []byte) ([]byte, error) {
	// A record with a name twice is rare, so look for one only after an error.
	out, err := c.apply(dst, src)
	if err != nil && jsontext.Valid(src) {
		if root, _ := parseTree(src, jsontext.SkipSpace(src, 0)); root.keepLastValues() {
			return c.apply(dst, root.appendJSON(nil))
		}
	}

	return out, err
}

func (c *Converter) apply(dst, src []byte) ([]byte, error) {
	if c.flat != nil {
		return c.flat.apply(dst, src)
	}

	return c.tree.apply(dst, src)
}
