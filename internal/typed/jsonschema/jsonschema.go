// Package jsonschema checks payloads against a JSON Schema, and describes them as rows.
package jsonschema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/mqbridge/mqb/internal/cause"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

// rootURL is the name of the schema within the library. Nothing is fetched from it.
const rootURL = "mqb:///.schema"

// Schema is a typed.Codec that changes only white space. It is safe for concurrent use.
type Schema struct {
	compiled *library.Schema
	table    *message.Table
}

// Compile compiles a schema. references has the texts of all other schemas that it may use, by their
// names in $ref. As in Confluent's serializers, the default is draft 7.
func Compile(text string, references map[string]string) (*Schema, error) {
	document, err := parse([]byte(text))
	if err != nil {
		return nil, fmt.Errorf("the schema %w", err)
	}

	compiler := library.NewCompiler()
	compiler.DefaultDraft(library.Draft7)
	loader := referenceLoader{references: references, loaded: map[string]string{rootURL: text}}
	compiled, err := CompileDocument(compiler, loader, rootURL, document)
	if err != nil {
		return nil, err
	}

	return &Schema{compiled: compiled, table: describeTable(compiled, loader.loaded)}, nil
}

// referenceLoader never reads a file or the network.
type referenceLoader struct {
	references map[string]string
	loaded     map[string]string // by URL
}

// Load returns the reference with the longest name that ends the URL. The library has made a relative
// $ref absolute.
func (l referenceLoader) Load(url string) (any, error) {
	best := ""
	for name := range l.references {
		matches := url == strings.TrimSuffix(name, "#") || strings.HasSuffix(url, "/"+strings.TrimLeft(name, "./"))
		if matches && (len(name) > len(best) || len(name) == len(best) && name < best) {
			best = name
		}
	}

	if best == "" {
		return nil, errors.New("it is not among the references of the schema")
	}

	l.loaded[url] = l.references[best]
	return parse([]byte(l.loaded[url]))
}

// Title returns the name of the schema, or "".
func (s *Schema) Title() string { return s.compiled.Title }

// Table implements typed.Codec.
func (s *Schema) Table() *message.Table { return s.table }

// Decode implements typed.Codec.
func (s *Schema) Decode(dst, data []byte) ([]byte, error) {
	value, err := parse(data)
	if err != nil {
		return dst, fmt.Errorf("the payload %w", err)
	}

	if err := s.compiled.Validate(value); err != nil {
		field, problem := Violation(err)
		if field == "" {
			return dst, errors.New("the payload " + problem)
		}

		return dst, cause.InField(field, fmt.Errorf("field %.200q %s", field, problem))
	}

	return jsontext.AppendCompact(dst, bytes.TrimSpace(data)), nil
}

// Encode implements typed.Codec.
func (s *Schema) Encode(dst, payload []byte, _ message.Row) ([]byte, error) {
	return s.Decode(dst, payload)
}

// parse returns JSON as the library takes it. Its errors lack a subject.
func parse(text []byte) (any, error) {
	if at, problem := jsontext.Check(text); problem != jsontext.OK {
		return nil, fmt.Errorf("is not JSON: %v at byte %d", problem, at)
	}

	return parseValid(bytes.TrimSpace(text))
}

func parseValid(text []byte) (_ any, err error) {
	switch text[0] {
	case '{':
		object := map[string]any{}
		for members, _ := jsontext.NewMembers(text); err == nil && members.Next(); {
			object[unescape(members.Name)], err = parseValid(members.Value)
		}

		return object, err
	case '[':
		list := []any{}
		for elements, _ := jsontext.NewElements(text); err == nil && elements.Next(); {
			list = append(list, nil)
			list[len(list)-1], err = parseValid(elements.Value)
		}

		return list, err
	case '"':
		return unescape(text[1 : len(text)-1]), nil
	case 't', 'f':
		return text[0] == 't', nil
	case 'n':
		return nil, nil
	}

	if problem := NumberProblem(text); problem != "" {
		return nil, errors.New("has a number that " + problem)
	}

	return json.Number(text), nil
}

func unescape(content []byte) string {
	var buffer [64]byte
	return string(jsontext.AppendUnescaped(buffer[:0], content))
}
