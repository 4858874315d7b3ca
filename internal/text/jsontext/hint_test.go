package jsontext

import (
	"errors"
	"strings"
	"testing"
)

func TestOnlyTextGetsTheHintAtParse(t *testing.T) {
	t.Parallel()
	cause := errors.New("no fields")
	for payload, want := range map[string]bool{
		"21.5": true, "level=info": true, "[2026-01-01] started": true,
		"": false, ` {"a":`: false, "[1]": false, "\x00\x00\x00\x00\x01avro": false, "\xff": false,
	} {
		if err := HintAtParse(cause, []byte(payload)); !errors.Is(err, cause) || strings.Contains(err.Error(), "step parse") != want {
			t.Errorf("%q: %v", payload, err)
		}
	}
}
