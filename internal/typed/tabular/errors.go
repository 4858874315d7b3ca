package tabular

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/jsontext"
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

	return &fieldError{problem: fmt.Sprintf("has the value %s, which doesn't fit %s (%s)", shorten(string(raw)), shorten(name), schemaAdvice)}
}

// unconvertible adds our advice to that of a conversion. Only given types follow the settings that it names.
func unconvertible(raw []byte, target *field, cause error) error {
	if !target.isGiven {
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
		return fmt.Errorf("the payload is not JSON: %s at byte %d (a file with columns takes JSON objects)", problem, at)
	}

	if _, ok := jsontext.NewMembers(payload); !ok {
		return fmt.Errorf("the payload %s is not a JSON object, so it has no columns (put it into a field with transform)", shorten(string(payload)))
	}

	return nil
}
