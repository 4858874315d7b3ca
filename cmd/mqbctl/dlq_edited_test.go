package main

import (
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
