package fieldpath

import (
	"fmt"
	"slices"
	"testing"
)

func TestReadingsBeginWithThatOfTheSyntax(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		syntax     Syntax
		text, want string
	}{
		{Token, "id", "[id]"},
		{Token, "a.b", `[a.b a\.b]`},
		{Token, "$.a", "[$.a a]"},
		{Token, "a[0]", "[a[0] a.0]"},
		{Token, "a[*]", "[a[*]]"},
		{Token, "a..b", "[] a part of the path is empty"},
		{Mapping, "$", "[]"},
		{Mapping, "$.a[0]", "[a.0]"},
		{Mapping, "/a/b~1c", "[/a/b~1c a.b/c]"},
		{Mapping, `$["a.b"]`, `[a\.b]`},
		{Mapping, "a[x]", `[] write places in a list as [0], and a name with brackets as ["name"]`},
		{Edit, "No. of items", `[No\. of items]`},
		{Pointer, "a/b", "[a.b a/b]"},
		{Pointer, "a.b", `[a\.b a.b]`},
	} {
		paths, err := Readings(c.text, c.syntax)
		got := fmt.Sprint(paths)
		if err != nil {
			got += " " + err.Error()
		}

		if got != c.want {
			t.Errorf("%s: got %s, want %s", c.text, got, c.want)
		}
	}
}

// A token reads what a path prints as that path.
func FuzzReadings(f *testing.F) {
	for _, text := range []string{`$.a[0]['b'].c\.d`, "/a~0/1", `["a"].*`, "a. b"} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		for _, syntax := range []Syntax{Edit, Token, Mapping, Dots, Pointer} {
			paths, err := Readings(text, syntax)
			if first, firstErr := syntax(text); (err == nil) != (len(paths) > 0) || firstErr == nil && !slices.Equal(paths[0], first) {
				t.Fatalf("got %v, %v, want %v first", paths, err, first)
			}

			for _, path := range paths {
				if again, err := Token(path.String()); len(path) > 0 && !slices.Contains(path.Names(), "") && (err != nil || !again.equals(path)) {
					t.Fatalf("%v is read as %v, %v", path, again, err)
				}
			}
		}
	})
}
