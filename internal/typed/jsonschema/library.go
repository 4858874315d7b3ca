package jsonschema

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	library "github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"

	"github.com/mqbridge/mqb/route"
)

// maxDigits bounds the digits and exponents of numbers that a schema compares.
// Comparing a number with millions of digits takes the library minutes, and with a
// fraction it panics.
const maxDigits = 10_000

// NumberProblem says why the library must not get a number, or returns "".
func NumberProblem(number []byte) string {
	if len(number) > maxDigits {
		return "has too many digits to be compared: the limit is " + strconv.Itoa(maxDigits)
	}

	if i := bytes.IndexAny(number, "eE"); i >= 0 {
		if exponent, err := strconv.Atoi(string(number[i+1:])); err != nil || exponent > maxDigits || exponent < -maxDigits {
			return "has an exponent too large to be compared: the limit is " + strconv.Itoa(maxDigits)
		}
	}

	return ""
}

// CompileDocument compiles a decoded schema under a URL. It gets other documents only from the loader.
func CompileDocument(compiler *library.Compiler, loader library.URLLoader, url string, document any) (*library.Schema, error) {
	return compileDocument(compiler, loader, compileLinearPattern, url, document)
}

func compileLinearPattern(pattern string) (library.Regexp, error) {
	return route.CompilePattern(pattern)
}

func compileDocument(compiler *library.Compiler, loader library.URLLoader, engine library.RegexpEngine, url string, document any) (*library.Schema, error) {
	compiler.UseLoader(loader)
	compiler.UseRegexpEngine(engine)
	if err := compiler.AddResource(url, document); err != nil {
		return nil, err
	}

	compiled, err := compiler.Compile(url)
	if invalid, ok := errors.AsType[*library.SchemaValidationError](err); ok {
		if cause, ok := errors.AsType[*library.ValidationError](invalid.Err); ok {
			return nil, fmt.Errorf("not a valid JSON schema: %w", deepestCause(cause))
		}
	}

	return compiled, err
}

// deepestCause returns the most specific error of the library.
func deepestCause(cause *library.ValidationError) *library.ValidationError {
	for len(cause.Causes) > 0 {
		cause = slices.MaxFunc(cause.Causes, func(a, b *library.ValidationError) int {
			return cmp.Compare(len(a.InstanceLocation), len(b.InstanceLocation))
		})
	}

	return cause
}

// Violation says why a record fails its schema. It omits the values that the error texts of
// the library contain (invariant 11).
func Violation(err error) (field, problem string) {
	cause, ok := errors.AsType[*library.ValidationError](err)
	if !ok {
		return "", "cannot be checked"
	}

	cause = deepestCause(cause)
	path := func(last ...string) string { return strings.Join(slices.Concat(cause.InstanceLocation, last), ".") }
	switch violated := cause.ErrorKind.(type) {
	case *kind.Type:
		return path(), fmt.Sprintf("is of type %s, not %s", violated.Got, strings.Join(violated.Want, " or "))
	case *kind.Required:
		return path(violated.Missing[0]), "is missing"
	case *kind.AdditionalProperties:
		return path(violated.Properties[0]), "is not part of the schema"
	}

	return path(), "does not meet the schema's " + strings.Join(cause.ErrorKind.KeywordPath(), "/")
}
