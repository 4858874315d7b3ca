package fieldpath_test

import (
	"testing"

	"github.com/mqbridge/mqb/internal/text/fieldpath"
)

func TestOnlyOneNameFollowsTwoDots(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`$..password`: "password", `$..["a.b"]`: "a.b", `$..['a b']`: "a b", `$..a\.b`: "a.b", `$..0`: "0", `$../a`: "/a", `$..$ref`: "$ref",
		`$..`: "", `$...a`: "", `$..a.b`: "", `$..*`: "", `$..[0]`: "", `$..a[0]`: "", `..a`: "", `a..b`: "", `$.a`: "",
	} {
		if name, ok := fieldpath.Anywhere(text); name != want || ok != (want != "") {
			t.Errorf("%s: got %q, %v, want %q", text, name, ok, want)
		}
	}
}

func TestOnlyTextsThatLookLikePatternsGetARemark(t *testing.T) {
	t.Parallel()
	for want, texts := range [][]string{
		{
			`a`, `a.b`, `*`, `a.*.*.b`, `$.a[*].b`, `a[]`, `/a/0`, `['a.b']`, `["pass*"]`, `pass\*`, `a\..b`, `user\..*`, `Price [EUR]`, `No. of items`,
			`Age [18-25]`, `$..a`, `$..["a*"]`,
		},
		{
			`$..a.b`, `a..b`, `..a`, `$..*`, `$..a*`, `**.x`, `pass*`, `a.*_key`, `$[?(@.a)]`, `a[1:3]`, `a[0,1]`, `a[-1]`, `$['a','b']`, `/a/*/b`, `$['a'][*]`,
		},
	} {
		for _, text := range texts {
			if got := fieldpath.PatternRemarks(true, text); len(got) != want {
				t.Errorf("%s: got %q, want %d", text, got, want)
			}
		}
	}
}
