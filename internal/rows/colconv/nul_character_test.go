package colconv

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/mqbridge/mqb/message"
)

func FuzzReplaceNUL(f *testing.F) {
	f.Add("\\\x00\\u0000\"\x00")
	f.Add(`{"a\u0000": [{}], "a": 1}`)
	f.Fuzz(func(t *testing.T, text string) {
		var c Converter
		jsonb := &message.Column{Type: message.TypeJSON, Native: "jsonb"}
		c.ReplaceNUL(Untyped([]byte(text)), jsonb, "")

		quoted, _ := json.Marshal(text)
		replaced, _ := c.ReplaceNUL(Untyped(quoted), jsonb, "_")

		var got string
		if err := json.Unmarshal(replaced.Text, &got); err != nil || utf8.ValidString(text) && got != strings.ReplaceAll(text, "\x00", "_") {
			t.Errorf("%s became %s (%v)", quoted, replaced.Text, err)
		}
	})
}
