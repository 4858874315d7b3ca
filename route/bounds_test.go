package route

import (
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
)

// Hazard: a file of nested defaults, or of braces that nothing closes, keeps a node busy
// for minutes.
func TestNestedVariablesTakeLinearTime(t *testing.T) {
	t.Parallel()
	expandHostileVariables(t)
}

func BenchmarkBoundExpandHostileVariables(b *testing.B) {
	for b.Loop() {
		expandHostileVariables(b)
	}
}

func expandHostileVariables(t testing.TB) {
	unset := func(string) (string, bool) { return "", false }
	const n = MaxFileBytes / 8
	for name, text := range map[string]string{
		"nested":       strings.Repeat("${A:-", n) + strings.Repeat("}", n),
		"never closed": strings.Repeat("${A:-", n),
		"escapes":      strings.Repeat("$${A ", n),
		"not ours":     strings.Repeat("${A ", n),
	} {
		began := time.Now()
		_, _, err := expandText(text, unset)
		testkit.BoundInBenchmark(t, strings.ReplaceAll(name, " ", "-"), time.Since(began), 5*time.Second)

		if wrong := name == "nested" || name == "never closed"; (err != nil) != wrong {
			t.Errorf("%s: %v", name, err)
		}
	}

	text := strings.Repeat("${A:-x", maxDepth) + strings.Repeat("}", maxDepth)
	if got, _, err := expandText(text, unset); err != nil || got != strings.Repeat("x", maxDepth) {
		t.Errorf("got %q: %v", got, err)
	}
}

// Hazard: secrets that are part of an expression, of SQL or of a mapping are shown to
// everybody who may see a route.
func TestSecretsInExpressionsAreMasked(t *testing.T) {
	t.Parallel()
	for key, texts := range map[string]map[string]string{
		"filter": {
			`meta.token == "hunter2" and country == "DE"`: `meta.token == "***" and country == "***"`,
			`meta["x-api-key"] in ['hunter2']`:            `meta["x-api-key"] in ['***']`,
			`country == "DE"`:                             `country == "DE"`,
			`password == "hun\"ter2"`:                     `password == "***"`,
			`password == "hunter2`:                        `password == ***`,
		},
		"insert_query": {
			`INSERT INTO "tokens" (a) VALUES (pgp_sym_encrypt(${payload:a}, 'hunter2'))`: `INSERT INTO "tokens" (a) VALUES (pgp_sym_encrypt(${payload:a}, '***'))`,
			`INSERT INTO t (a) VALUES ('x')`:                                             `INSERT INTO t (a) VALUES ('x')`,
		},
	} {
		for text, want := range texts {
			if got := maskLiterals(text, literalQuotes[key]); got != want {
				t.Errorf("%s: %s: got %s", key, text, got)
			}
		}
	}

	mapping := &node{kind: mappingNode, entries: []entry{
		{key: "api_key", value: &node{kind: scalarNode, text: "hunter2"}},
		{key: "token", value: &node{kind: scalarNode, text: "${payload:token}"}},
		{key: "credentials", value: &node{kind: mappingNode, entries: []entry{{key: "a", value: &node{kind: scalarNode, text: "hunter3"}}}}},
	}}
	hideSecrets(mapping)
	if got := (&Spec{source: mapping}).Masked(); strings.Contains(got, "hunter") || !strings.Contains(got, "${payload:token}") {
		t.Errorf("got\n%s", got)
	}
}
