package route

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// ConfigError is an error in a configuration, with its location. Validate methods set
// only Field, Msg and Hint, and the decoder adds the rest. It never contains secrets
// (invariant 11).
type ConfigError struct {
	File      string
	Line, Col int // from 1; 0 when unknown
	Route     string
	Field     string // dotted path within the route: input.kafka.topic
	Msg       string
	Hint      string // what to do about it; may be ""

	isUnknownType bool
}

func (e *ConfigError) Error() string {
	var b strings.Builder
	if e.File != "" {
		b.WriteString(e.File)
	}

	if e.Line > 0 {
		fmt.Fprintf(&b, ":%d:%d", e.Line, e.Col)
	}

	if b.Len() > 0 {
		b.WriteString(": ")
	}

	if e.Route != "" {
		fmt.Fprintf(&b, "route %s: ", e.Route)
	}

	if e.Field != "" {
		fmt.Fprintf(&b, "%s: ", e.Field)
	}

	b.WriteString(e.Msg)
	if e.Hint != "" {
		fmt.Fprintf(&b, " (%s)", e.Hint)
	}

	return b.String()
}

// Refuser adds an error about a field if something is wrong with it. It is for Validate methods.
type Refuser func(isWrong bool, field, message, hint string)

// NewRefuser returns a Refuser that adds to errs.
func NewRefuser(errs *[]error) Refuser {
	return func(isWrong bool, field, message, hint string) {
		if isWrong {
			*errs = append(*errs, &ConfigError{Field: field, Msg: message, Hint: hint})
		}
	}
}

// NewTextRefuser is NewRefuser for messages that name their field themselves.
func NewTextRefuser(errs *[]error) func(isWrong bool, message string) {
	return func(isWrong bool, message string) {
		if isWrong {
			*errs = append(*errs, errors.New(message))
		}
	}
}

// Errors contains all errors of a file, sorted by position.
type Errors []*ConfigError

func (e Errors) Error() string {
	s := lists.Map(e, (*ConfigError).Error)
	return strings.Join(s, "\n")
}

// Unwrap lets errors.As find the first *ConfigError.
func (e Errors) Unwrap() []error {
	return lists.Map(e, func(err *ConfigError) error { return err })
}

func (e Errors) sort() {
	slices.SortStableFunc(e, func(a, b *ConfigError) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Col, b.Col))
	})
}

func didYouMean(word string, candidates []string) string {
	return wording.DidYouMean(word, candidates)
}

func nearestWord(word string, candidates []string) string {
	return wording.NearestWord(word, candidates)
}
