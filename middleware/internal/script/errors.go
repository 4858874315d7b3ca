package script

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.starlark.net/starlark"
)

var errFrozen = errors.New("can't change a frozen dict")

const frozenAdvice = "values of the top level can't change, since a script remembers nothing between records: make a copy"

// adviceByWords has a way out for errors of the library, which has no types for them.
var adviceByWords = []struct{ words, advice string }{
	{"frozen list", frozenAdvice},
	{"frozen dict", frozenAdvice},
	{"string value is not iterable", "use .codepoints() or .split()"},
	{"unhandled index operation string[string]", "it is a text: json(text) decodes it"},
	{"string index: got string", "it is a text: json(text) decodes it"},
	{"operation message[", "write msg.payload[…]"},
	{"message value does not support", "write msg.payload[…]"},
	{"dict has no .", `write x["name"] for a field`},
	{"field of dict", `write x["name"] for a field`},
}

func withAdvice(err error) error {
	for _, entry := range adviceByWords {
		if strings.Contains(err.Error(), entry.words) {
			return fmt.Errorf("%w (%s)", err, entry.advice)
		}
	}

	return err
}

// shownBytes is the length from which the start of a parameter is hidden in errors, since it may be a secret.
const shownBytes = 8

// hiddenError has another text than its cause.
type hiddenError struct {
	text  string
	cause error
}

func (e *hiddenError) Error() string        { return e.text }
func (e *hiddenError) Is(target error) bool { return errors.Is(e.cause, target) }

// hideParams replaces the values of parameters in an error by their names, also if they are shortened.
func hideParams(err error, params map[string]string) error {
	text := err.Error()
	for _, name := range slices.Sorted(maps.Keys(params)) {
		quoted := strconv.Quote(params[name])
		for _, value := range []string{params[name], quoted[1 : len(quoted)-1]} {
			if len(value) < shownBytes {
				continue
			}

			parts := strings.Split(text, value[:shownBytes])
			for i := 1; i < len(parts); i++ {
				for rest := value[shownBytes:]; rest != "" && parts[i] != "" && rest[0] == parts[i][0]; {
					rest, parts[i] = rest[1:], parts[i][1:]
				}
			}

			text = strings.Join(parts, "<params."+name+">")
		}
	}

	if text == err.Error() {
		return err
	}

	return &hiddenError{text, err}
}

func wrongType(wanted string, got starlark.Value) error {
	return fmt.Errorf("needs %s, not %s", wanted, got.Type())
}

// shorten keeps a value of a record from filling an error.
func shorten(text string, length int) string {
	if len(text) > length {
		return strings.ToValidUTF8(text[:length], "") + "…"
	}

	return text
}
