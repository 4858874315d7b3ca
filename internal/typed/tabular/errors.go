package tabular

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// fieldError refuses the value of a field.
type fieldError struct {
	path []string
	// problem continues a sentence that begins with the field.
	problem string
}

func (e *fieldError) Error() string {
	return fmt.Sprintf("field %q %s", strings.Join(e.path, "."), e.problem)
}

// BadField names the field in the cause of a stopped route.
func (e *fieldError) BadField() string { return strings.Join(e.path, ".") }

// inField adds the name of the enclosing field to an error about a value.
func inField(name string, err error) error {
	if refused, ok := errors.AsType[*fieldError](err); ok {
		refused.path = append([]string{shorten(name)}, refused.path...)
	}

	return err
}

const schemaAdvice = "give the field another type with the setting schema, such as string or json"

func unfit(raw []byte, target *field) error {
	name := target.describe().Native
	if target.nesting() == kindStruct {
		name = "a struct"
	}

	advice := schemaAdvice
	switch {
	case target.isPinned:
		advice = "the type is from the existing file: change the value, or write to another file"
	case target.isReplaced:
		advice = "the type is from compatibility: spark; set on_inexact: round, or give the field the type string with the setting schema"
	case target.shape.has(kindTimestamp|kindInstant) && target.column.Scale == nanoseconds && isFarYear(unquoted(raw)):
		advice = "nanoseconds reach from 1677 to 2262: give the field the type " + strings.Replace(name, "(ns)", "(us)", 1) + " with the setting schema"
	}

	return &fieldError{problem: fmt.Sprintf("has the value %s, which doesn't fit %s (%s)", shorten(string(raw)), shorten(name), advice)}
}

// unconvertible adds our advice to that of a conversion. Only given types follow the settings that it names.
func unconvertible(raw []byte, target *field, cause error) error {
	if !target.isGiven || target.isPinned {
		return unfit(raw, target)
	}

	return &fieldError{problem: cause.Error() + "; the type is from the setting schema"}
}

func shorten(text string) string {
	const maxShown = 60
	if len(text) <= maxShown {
		return text
	}

	return strings.ToValidUTF8(text[:maxShown], "") + "…"
}

// checkObject says why a payload is not a JSON object.
func checkObject(payload []byte) error {
	if at, problem := jsontext.Check(payload); problem != jsontext.OK {
		return jsontext.HintAtParse(fmt.Errorf("the payload is not JSON: %s at %s", problem, jsontext.Place(payload, at)), payload)
	}

	if _, ok := jsontext.NewMembers(payload); !ok {
		return jsontext.HintAtParse(fmt.Errorf("the payload %s is not a JSON object, so it has no columns", shorten(string(payload))), payload)
	}

	return nil
}

// hasLoneSurrogate reports whether valid JSON has an escape such as \ud83d without its other half.
func hasLoneSurrogate(text []byte) bool {
	for at := bytes.IndexByte(text, '\\'); at >= 0; at = bytes.IndexByte(text, '\\') {
		size := len(`\n`)
		if first := escapedUnit(text[at:]); utf16.IsSurrogate(first) {
			if size = len(`\ud83d\ude00`); utf16.DecodeRune(first, escapedUnit(text[at+size/2:])) == unicode.ReplacementChar {
				return true
			}
		}

		text = text[at+size:]
	}

	return false
}

// escapedUnit returns the number of a \u escape at the start of a text, or 0.
func escapedUnit(text []byte) rune {
	if !hasPrefix(text, `\u`) {
		return 0
	}

	unit, _ := strconv.ParseUint(string(text[2:6]), 16, 16) // the JSON is valid

	return rune(unit)
}
