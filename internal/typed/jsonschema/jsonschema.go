// Package jsonschema checks payloads against a JSON Schema, and describes them as rows.
package jsonschema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/message"
)

// rootURL is the name of the schema within the library. Nothing is fetched from it.
const rootURL = "mqb:///.schema"

// skipHint ends the errors that only validation causes.
const skipHint = " (to skip the check, set validate_json: false)"

// Schema is a typed.Codec that changes only white space, and Kafka Connect's decimals in base64. It is safe
// for concurrent use.
type Schema struct {
	compiled *library.Schema
	table    *message.Table
	decimals *decimalPlan // nil if there are none

	validates, hasUnits bool
}

// Compile compiles a schema. references has the texts of all other schemas that it may use, by their
// names in $ref. As in Confluent's serializers, the default is draft 7. Unless the schema validates, it only
// describes payloads.
func Compile(text string, references map[string]string, validates bool) (*Schema, error) {
	if _, err := parse([]byte(text)); err != nil {
		return nil, fmt.Errorf("the schema %w", err)
	}

	loader := referenceLoader{references: references, loaded: map[string]string{rootURL: text}, parsed: map[string]any{}, validates: validates}
	compiled, err := loader.compile()
	if loader.isLenient = err != nil; loader.isLenient {
		compiled, err = loader.compile()
	}

	switch {
	case err == nil:
	case validates:
		return nil, fmt.Errorf("%w"+skipHint, err)
	case strings.Contains(text, keywordType): // its values need their description
		return nil, err
	default:
		compiled = &library.Schema{Title: gjson.Get(text, "title").Str}
	}

	d := describer{referenceLoader: loader, plans: map[*library.Schema]*decimalPlan{}}
	schema := &Schema{compiled: compiled, table: d.describeTable(compiled), validates: validates}
	if plan := d.planConnect(compiled); d.hasDecimals {
		schema.decimals = plan
	}

	schema.hasUnits = d.hasUnits

	return schema, nil
}

// referenceLoader never reads a file or the network.
type referenceLoader struct {
	references map[string]string
	loaded     map[string]string // by URL
	parsed     map[string]any    // the same

	validates, isLenient bool
}

func (l referenceLoader) compile() (*library.Schema, error) {
	compiler := library.NewCompiler()
	compiler.DefaultDraft(library.Draft7)

	engine := compileJavaPattern
	if !l.validates {
		engine = func(string) (library.Regexp, error) { return compileLinearPattern("") }
	}

	document, _ := l.parseLoaded(rootURL) // Compile has checked it
	return compileDocument(compiler, l, engine, rootURL, document)
}

func (l referenceLoader) parseLoaded(url string) (_ any, err error) {
	if l.parsed[url], err = parse([]byte(l.loaded[url])); l.isLenient {
		relax(l.parsed[url], map[string]bool{})
	}

	return l.parsed[url], err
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
	return l.parseLoaded(url)
}

// Title returns the name of the schema, or "".
func (s *Schema) Title() string { return s.compiled.Title }

// Table implements typed.Codec.
func (s *Schema) Table() *message.Table { return s.table }

// Reading returns a codec that decodes the payloads of a writer's schema, and checks them against s.
func (s *Schema) Reading(writer *Schema) (*Schema, error) {
	reader := *s
	reader.decimals = writer.decimals

	return &reader, s.checkUnits(writer.table)
}

// Decode implements typed.Codec.
func (s *Schema) Decode(dst, data []byte) ([]byte, error) { return s.convert(dst, data, true) }

// Encode implements typed.Codec.
func (s *Schema) Encode(dst, payload []byte, row message.Row) ([]byte, error) {
	if err := s.checkUnits(row.Table); err != nil {
		return dst, err
	}

	return s.convert(dst, payload, false)
}

func (s *Schema) convert(dst, data []byte, decodes bool) ([]byte, error) {
	if at, problem := jsontext.Check(data); problem != jsontext.OK {
		return dst, jsontext.HintAtParse(fmt.Errorf("the payload is not JSON: %v at byte %d", problem, at), data)
	}

	out, err := s.decimals.appendValue(dst, bytes.TrimSpace(data), decodes)
	if err != nil {
		return dst, fields.InPayload(err)
	}

	if s.validates {
		if err := s.validate(out[len(dst):]); err != nil {
			return dst, fmt.Errorf("%w"+skipHint, err)
		}
	}

	return out, nil
}

func (s *Schema) validate(payload []byte) (err error) {
	defer recoverCostlyMatch(&err)

	value, err := parseValid(payload)
	if err != nil {
		return fmt.Errorf("the payload %w", err)
	}

	if err = s.compiled.Validate(value); err == nil {
		return nil
	}

	field, problem := Violation(err)
	if field == "" {
		return errors.New("the payload " + problem)
	}

	return cause.InField(field, fmt.Errorf("field %.200q %s", field, problem))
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
