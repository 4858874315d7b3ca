package expr

import (
	"strings"
	"testing"
)

func TestOptionalEscapesAreFoundInAllShortTexts(t *testing.T) {
	for texts := []string{""}; len(texts[0]) < 6; texts = texts[1:] {
		text := texts[0]
		if want := strings.Contains(text, `\u`) || strings.Contains(text, `\/`); hasOptionalEscape(text) != want {
			t.Fatalf("%q: want %v", text, want)
		}

		texts = append(texts, text+`\`, text+"u", text+"/", text+`"`)
	}
}
