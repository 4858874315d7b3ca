package httpbulk

import (
	"fmt"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/testkit"
)

func TestAnswersAreReadWithEachSpellingOfAPath(t *testing.T) {
	t.Parallel()
	check := func(path, answer string) {
		if got := at(gjson.Parse(answer), path); got.Str != "HIT" {
			t.Errorf("%s in %s: got %s", path, answer, got.Raw)
		}
	}

	for _, spelling := range testkit.PathSpellings {
		check(spelling.Path, spelling.Payload)
	}

	check("", `"HIT"`)
	check("a/b", `{"a/b":"miss","a":{"b":"HIT"}}`)
	check("a.b", `{"a":{"b":"miss"},"a.b":"HIT"}`)
}

func TestTheKeyOfAChangeIsTheFirstFieldOfAPath(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"key", "key.id", "key[0]", "$.key.id", "/key/id", `["key"].id`} {
		if got := fmt.Sprint((&Config{Delete: &Delete{IDField: path}}).changeKey()); got != "[key]" {
			t.Errorf("%s: got %s", path, got)
		}
	}
}
