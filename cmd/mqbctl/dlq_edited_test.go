package main

import (
	"strings"
	"testing"
)

// The parts after a removed one get lower numbers, so one of them has that of the part that is set aside.
//
//tier:all
func TestAPartDoesNotInheritTheOrderOfAnotherOne(t *testing.T) {
	t.Parallel()
	r := newMendedRoute(t, "{}\n")
	r.refuse("a", "new.n IN (2, 3)", "no")
	node := startLetterNode(r)
	splitInto := func(numbers string) {
		r.define(`{script: {code: "def process(msg): return [{'n': n} for n in [`+numbers+`]]"}}`, toColumns("a"))
		wantResult(t, node.ctl("admin", "", "apply", r.path("r.yaml")), 0, "")
	}

	splitInto("1, 2, 3, 4, 5")
	node.setAside("output", `{"n":2}`)
	node.awaitBlocking("output", `{"n":3}`)

	splitInto("1, 3, 4, 5")
	node.setAside("output", `{"n":3}`)
	r.awaitRow("a", 5)
	r.wantRows("a", "1,4,5")
	wantResult(t, node.dlq("operate", "list", "r"), 0, "\n2 dead letters")
}

func TestALetterFindsItsScriptOrIsHeld(t *testing.T) {
	t.Parallel()
	lines := map[string]string{
		"tax": "return {'n': msg.payload['n'] * 2}", "check": "fail('no')", "fixed": "return msg", "new": "return {'n': msg.payload['n'] + 100}",
	}

	// scripts takes names of lines. A script has that name, unless it begins with a minus.
	scripts := func(names string) (steps string) {
		for name := range strings.FieldsSeq(names) {
			settings := `code: "def process(msg): ` + lines[strings.TrimPrefix(name, "-")] + `"`
			if name[0] != '-' {
				settings += ", name: " + strings.Replace(name, "fixed", "check", 1)
			}

			steps = "{script: {" + settings + "}}, " + steps // the middlewares of an input run from last to first
		}

		return steps
	}

	for _, c := range []struct{ name, before, after, rows string }{
		{"edited", "-tax -check", "-tax -fixed", "6"},
		{"one added before", "tax check", "new tax fixed", "6"},
		{"one removed before", "tax check", "fixed new", "106"},
		{"one without a name added", "-tax -check", "-new -tax -fixed", ""},
		{"a passed one moved after", "tax check", "fixed tax", ""},
		{"a later one moved before", "tax check new", "tax new fixed", ""},
		{"two without names swapped", "-tax -check", "-fixed -tax", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := newMendedRoute(t, `{"n":3}`+"\n")
			r.refuse("a", "false", "no")
			r.define(scripts(c.before), toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
			r.run()
			r.wantLetters(`input:script#2 {"n":6}`)

			r.define(scripts(c.after), toColumns("a")+", middlewares: ["+dlqTo(letterFile)+"]")
			if c.rows == "" {
				r.dlq(1, "may be another script now", "replay")
				r.wantLetters(`input:script#2 {"n":6}`)
			} else {
				r.dlq(0, "", "replay")
			}

			r.wantRows("a", c.rows)
		})
	}
}
