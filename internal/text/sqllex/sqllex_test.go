package sqllex

import (
	"strings"
	"testing"
)

var dialects = map[string]Dialect{"postgres": Postgres, "mysql": MySQL, "sqlite": SQLite, "clickhouse": ClickHouse, "binlog": {RunsComments: true}}

// examples have | between their tokens, and … after one that is never closed.
var examples = []struct{ dialect, sql, want string }{
	{"postgres", `a$1.b=1.5e3`, `a$1|.|b|=|1|.|5e3`},
	{"postgres", `'it''s' '\' "a""b" E'\'' type'\'`, `'it''s'|'\'|"a""b"|E'\''|type|'\'`},
	{"postgres", "$$ ' $$ $x$ $$ $x$ $1$2", "$$ ' $$|$x$ $$ $x$|$|1$2"},
	{"postgres", "a /* /* ' */ */ b --c\rd # `e`", "a|b|d|#|`|e|`"},
	{"postgres", "LIMIT${payload:n}", "LIMIT|$|{|payload|:|n|}"},
	{"postgres", "a $q$ b", "a|$q$ b…"},
	{"mysql", `'it\'s' "a\"b" ` + "`c\\` `d``e`", `'it\'s'|"a\"b"|` + "`c\\`|`d``e`"},
	{"mysql", "a # it's\rb\nc -- it's\n1--2 --", "a|c|1|-|-|2"},
	{"mysql", "a /* /* */ b $$ /*! c */ [d]", "a|b|$$|[|d|]"},
	{"mysql", `'\'`, `'\'…`},
	{"binlog", "a /*!50100 b */ /*M!100100 c*/ /* d */ */", "a|b|c|*|/"},
	{"sqlite", "[it's]] `a` '\\' /* /* */ b --c\n# E'\\'", "[it's]|]|`a`|'\\'|b|#|E|'\\'"},
	{"sqlite", "[a", "[a…"},
	{"clickhouse", "'\\'' `\\`` \"\\\"\" [1] # a\n#!b\n// c\n/* /* */ */ $d$'$d$ #e", "'\\''|`\\``|\"\\\"\"|[|1|]|$d$'$d$|#|e"},
}

func TestEachDialectHasItsOwnCommentsAndQuotes(t *testing.T) {
	t.Parallel()
	for _, example := range examples {
		var got []string
		for token := range dialects[example.dialect].Tokens(example.sql) {
			if token.Unclosed != "" {
				token.Text += "…"
			}

			got = append(got, token.Text)
		}

		if strings.Join(got, "|") != example.want {
			t.Errorf("%s: %q: got %q", example.dialect, example.sql, got)
		}
	}
}

func TestCutSkipsQuotesAndBrackets(t *testing.T) {
	t.Parallel()
	if before, after := ClickHouse.Cut("f(a, [b, c]) '\\',' `,` TTL d, e", ",", " TTL "); before != "f(a, [b, c]) '\\',' `,`" || after != " TTL d, e" {
		t.Errorf("got %q and %q", before, after)
	}
}

// A token doesn't depend on what follows a line end, unless it is open. So nothing can be appended to a statement unseen.
func FuzzTokensCoverTheirText(f *testing.F) {
	for _, example := range examples {
		f.Add(example.sql)
	}

	f.Fuzz(func(t *testing.T, sql string) {
		for name, dialect := range dialects {
			for at := 0; at < len(sql); {
				token := dialect.At(sql, at)
				if token.From != at || token.To <= at || token.Text != sql[at:token.To] || token.Unclosed != "" && token.To != len(sql) {
					t.Fatalf("%s: at %d: %+v", name, at, token)
				}

				if again := dialect.At(sql+"\n'", at); token.Unclosed == "" && again != token {
					t.Fatalf("%s: %+v becomes %+v", name, token, again)
				}

				_, at = token.Content(), token.To
			}

			if before, after := dialect.Cut(sql, ","); before+after != sql {
				t.Fatalf("%s: cut into %q and %q", name, before, after)
			}

			for token := range dialect.Tokens(sql) {
				if token.Kind <= Comment {
					t.Fatalf("%s: %+v", name, token)
				}
			}
		}
	})
}
