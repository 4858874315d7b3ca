package script

import (
	"errors"
	"fmt"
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
