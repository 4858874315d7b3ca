package jsontext

import (
	"bytes"
	"fmt"
	"unicode/utf8"
)

// HintAtParse adds the way out to the error of something that needs fields, if the payload is a text or a single
// value. Broken JSON and binary formats need other remedies, so their errors stay as they are.
func HintAtParse(err error, payload []byte) error {
	text := bytes.TrimSpace(payload)
	if len(text) == 0 || text[0] == '{' || text[0] == '[' && Valid(text) || bytes.IndexByte(text, 0) >= 0 || !utf8.Valid(text) {
		return err
	}

	return fmt.Errorf("%w (to turn text into fields, add the step parse)", err)
}
