package route

import (
	"bytes"
	"fmt"
	"regexp"
	"unicode/utf8"
)

// falseSpace finds a character that looks like a space, where YAML needs one: in the indentation, or
// after a colon or a dash. Web pages and word processors put such characters into text.
var falseSpace = regexp.MustCompile(`(?:^[ -]*|[\w"']:|[,{\[] *)([\x{a0}\x{2000}-\x{200b}\x{202f}\x{3000}])`)

// reportFalseSpace adds the likely cause to the errors of a file. YAML reads such a character as text,
// so the errors may be about other lines.
func (d *decoder) reportFalseSpace(data []byte) {
	number := 0
	for line := range bytes.Lines(data) {
		number++
		line, _, _ = bytes.Cut(line, []byte("#"))
		if match := falseSpace.FindSubmatchIndex(line); match != nil {
			r, _ := utf8.DecodeRune(line[match[2]:])
			d.errs = append(d.errs, &ConfigError{
				File: d.file, Line: number, Col: utf8.RuneCount(line[:match[2]]) + 1,
				Msg:  fmt.Sprintf("a no-break space or a similar character (%U), which YAML doesn't read as a space", r),
				Hint: "replace it with an ordinary space",
			})
			return
		}
	}
}
