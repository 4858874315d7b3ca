package folders

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/testkit"
)

func TestFoldersReadEachSpellingOfAPathAndATime(t *testing.T) {
	t.Parallel()
	check := func(level, payload, want string) {
		if got, err := newNamer(t, level, "", nil).Folder(batchOf(payload), 0); err != nil || string(got) != want {
			t.Errorf("%s with %s: got %s, %v, want %s", level, payload, got, err, want)
		}
	}

	for _, spelling := range testkit.PathSpellings {
		check("x="+spelling.Path, spelling.Payload, "x=HIT/")
	}

	check("/a/city", `{"a":{"city":"Lima"}}`, "city=Lima/")

	for text, want := range testkit.TimeSpellings {
		check("hour(t)", `{"t":"`+text+`"}`, "hour="+strings.Replace(want[:len("2026-04-03T10")], "T", "-", 1)+"/")
	}
}
