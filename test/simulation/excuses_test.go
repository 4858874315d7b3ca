package simulation

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/route"
)

// A flaw is a result that the oracle accepts only with an excuse.
const (
	keyTwice       = "a key of deduplication passes twice"
	inTwoCases     = "a message is in two cases of a switch"
	inOutputAndDLQ = "a message is in an output and in the dlq"
	letterTwice    = "a dead letter is repeated"
	countedTwice   = "the aggregate counts a message twice"
	outputsDiffer  = "the outputs of a fanout have different messages"
	messageLacks   = "an output lacks a message"
	gapInGroup     = "an output lacks a message after its first one"
	countsClash    = "two messages have one count, or one message has two"
	letterPassed   = "a duplicate of a dead letter passes"
	outOfOrder     = "a shared table is written out of order"
	letterInCase   = "a dead letter of one case is in another case"
)

// excusedHistory causes a flaw that the oracle excuses.
type excusedHistory struct {
	plan  routePlan
	steps func(s script)
	flaw  string
	// condition is a part of what explain says about the route at the start.
	condition string
}

func (s script) restartNodes() {
	for _, name := range generatedNodes {
		s.w.crashNode(name)
		s.w.startNode(name)
	}
}

// addCase puts a case for every fourth record before the others.
func (s script) addCase(kind string) {
	added := outputPlan{id: "c", kind: kind, database: "main", condition: "n % 4 == 0"}
	s.change(func(plan *routePlan) { plan.groups[0].outputs = slices.Insert(plan.groups[0].outputs, 0, added) })
}

// writeLate freezes the owner in a write, and thaws it after the output has refused the records to its successor.
func (s script) writeLate() {
	for _, process := range s.w.alive {
		if len(process.status()) > 0 {
			process.freeze("output write")
			defer process.thaw()
		}
	}

	s.during("a", isFull, func() {})
}

// skipHalfWrittenRecord sets the position past record 7, which only the output a has.
func (s script) skipHalfWrittenRecord() {
	s.inputs[0].appendRecords(7 - s.inputEnds()[0])
	s.waitDone()

	s.setFailure("b", isBroken)
	s.inputs[0].appendRecords(1)
	<-time.After(time.Second)
	s.skipRecords()
	<-time.After(5 * time.Second)

	s.setFailure("b", "")
}

// leaveFanoutAfterLetter makes a the only output after it has written letters, but not its position.
// The ids of letters name their leg only in a composed output, so the dlq can't recognize the repeats.
func (s script) leaveFanoutAfterLetter() {
	s.setFailure(lettersID, isHanging)
	s.inputs[0].appendRecords(30)
	<-time.After(time.Second)

	s.setFailure("a", isBroken)
	s.setFailure(lettersID, "")
	<-time.After(time.Second)

	for _, name := range generatedNodes {
		s.w.crashNode(name)
		defer s.w.startNode(name)
	}

	s.change(func(plan *routePlan) { plan.groups, plan.isFanout = plan.groups[:1], false })
	s.setFailure("a", "")
}

// replaceSwitch removes the last group while its case is ahead of its default, and adds another switch. No run sees the first change.
func (s script) replaceSwitch() {
	s.during("b", isBroken, func() {
		for _, name := range generatedNodes {
			s.w.crashNode(name)
			defer s.w.startNode(name)
		}

		added := s.plan.clone().groups[1]
		added.id, added.outputs[0].id, added.outputs[1].id = "other", "c", "d"
		s.change(func(plan *routePlan) { plan.groups, plan.isFanout = plan.groups[:1], false })
		s.change(func(plan *routePlan) { plan.groups, plan.isFanout = append(plan.groups, added), true })
	})
}

// skipUnconfirmedKey sets the position past record 7, which only the output a has. Record 9 has the same key.
// Runs that read nothing come in between, so deduplication doesn't take the new position for a commit of record 7.
func (s script) skipUnconfirmedKey() {
	s.inputs[0].appendRecords(7 - s.inputEnds()[0])
	s.waitDone()

	s.setFailure("b", isBroken)
	s.inputs[0].appendRecords(1)
	<-time.After(time.Second)

	s.setFailure(inputID, isDown)
	<-time.After(5 * time.Second)
	s.skipRecords()
	<-time.After(5 * time.Second)

	s.setFailure("b", "")
	s.setFailure(inputID, "")
	s.inputs[0].appendRecords(2)
}

// acknowledgeForDeletedRoute lets the frozen owner of a deleted route acknowledge message 7, which only the output a
// of the new route has. The queue doesn't deliver it again, so its key is free for message 9.
func (s script) acknowledgeForDeletedRoute() {
	s.inputs[0].appendRecords(7 - s.inputEnds()[0])
	s.waitDone()

	// The owner writes the message, and freezes before it confirms the key.
	s.setFailure("b", isHanging)
	s.inputs[0].appendRecords(1)
	<-time.After(time.Second)
	owner := s.findOwner()
	owner.freeze("state save")
	s.setFailure("b", "")
	<-time.After(time.Second)

	s.setFailure("b", isBroken)
	s.startAgain("delete", s.plan.clone())
	<-time.After(time.Minute) // deduplication waits for the deleted route

	s.setFailure(inputID, isDown)
	<-time.After(5 * time.Second)
	owner.thaw()
	<-time.After(5 * time.Second)

	s.setFailure("b", "")
	s.setFailure(inputID, "")
	s.inputs[0].appendRecords(2)
}

// findOwner returns the process that runs the only partition.
func (s script) findOwner() *process {
	for _, process := range s.w.alive {
		if len(process.status()) > 0 {
			return process
		}
	}

	s.w.t.Fatalf("no node runs the route\n%s", s.w.describe())
	return nil
}

// passDuplicateOfLetter ends the run of the first partition between the letter for record 8 and its commit.
// The second partition waits for that key, and takes it before the record is read again.
func (s script) passDuplicateOfLetter() {
	for i, end := range s.inputEnds() {
		s.inputs[i].appendRecords(8 - end)
	}

	s.waitDone()
	s.setFailure(lettersID, isHanging)
	s.setFailure("a", isFull)
	for _, partition := range s.inputs {
		partition.appendRecords(1)
		<-time.After(time.Second)
	}

	s.setFailure(inputID, isDown)
	s.setFailure("a", isBroken)
	s.setFailure(lettersID, "")
	<-time.After(200 * time.Millisecond) // before the next run begins

	s.setFailure("a", "")
	<-time.After(10 * time.Second)
	s.setFailure(inputID, "")
}

// acceptLettersLate lets the queue deliver messages again that the output a has refused. The table has later ones by then.
func (s script) acceptLettersLate() {
	s.setFailure(acksID, isDown)
	s.during("a", isFull, nil)
	s.restartNodes()
	s.setFailure(acksID, "")
}

// addCaseAfterLetter adds a case for record 8 after the output a has written its letter, but no output its position.
func (s script) addCaseAfterLetter() {
	s.inputs[0].appendRecords(8 - s.inputEnds()[0])
	s.waitDone()

	s.setFailure(lettersID, isHanging)
	s.setFailure("a", isFull)
	s.setFailure("b", isHanging) // if it were ahead, the previous version would catch up first
	s.inputs[0].appendRecords(2)
	<-time.After(100 * time.Millisecond)

	s.setFailure("a", isBroken)
	s.setFailure(lettersID, "")
	<-time.After(200 * time.Millisecond)

	for _, name := range generatedNodes {
		s.w.crashNode(name)
		defer s.w.startNode(name)
	}

	s.addCase("table")
	s.setFailure("a", "")
	s.setFailure("b", "")
}

func excusedHistories() map[string]excusedHistory {
	tables, keyed, withLookup := single(toTable("a"), toTable("b")), between(byNumber), between(byNumber)
	keyed[0].outputs[0].kind, keyed[0].outputs[1].kind = "keyed", "keyed"
	withLookup[0].hasLookup = true
	sharing, mixed := between(byNumber), between(byNumber)
	sharing[0].sharesTable, mixed[0].outputs[1].kind = true, "keyed"
	breakB := func(s script) { s.during("b", isBroken, nil) }
	becomeFanout := func(s script) {
		s.during("b", isBroken, func() {
			next := s.plan.clone()
			next.groups, next.isFanout = append(next.groups, single(toTable("c"))...), true
			s.apply(next, catalog.PositionKeep)
		})
	}

	const stored = "postgres://state/db"
	reset := func(s script) { s.startAgain("reset", s.plan.clone()) }

	return map[string]excusedHistory{
		"a fanout becomes a single output": {routePlan{dlq: "unique", groups: tables}, script.leaveFanoutAfterLetter, letterTwice, "dlq: effectively-once"},
		"an earlier owner writes late":     {routePlan{dlq: "unique", groups: single(outputPlan{id: "a", kind: "keyed"})}, script.writeLate, inOutputAndDLQ, ""},
		"checkpoint set skips a record":    {routePlan{groups: tables}, script.skipHalfWrittenRecord, messageLacks, ""},
		"an output is added": {routePlan{groups: tables}, func(s script) {
			s.change(func(plan *routePlan) { plan.groups = append(plan.groups, single(toTable("c"))...) })
		}, messageLacks, ""},
		"a switch is replaced between two runs": {routePlan{groups: append(single(toTable("x")), keyed...)}, script.replaceSwitch, gapInGroup, ""},
		"a queue is reset":                      {routePlan{isQueue: true, groups: tables}, reset, messageLacks, ""},
		"deduplication is created again":        {routePlan{dedupKey: ownKey, groups: tables}, func(s script) { s.startAgain("delete", s.plan.clone()) }, messageLacks, ""},
		"an aggregate is reset":                 {routePlan{aggregate: stored, groups: tables}, reset, countedTwice, ""},
		"an aggregate in memory":                {routePlan{aggregate: memoryState, groups: tables}, script.restartNodes, countsClash, ""},
		"an aggregate after a lookup":           {routePlan{hasLookup: true, drops: true, aggregate: stored, groups: tables}, breakB, countsClash, ""},
		"a key in two partitions": {routePlan{partitions: 2, dedupKey: sharedKey, groups: tables}, func(s script) {
			s.during("b", isBroken, func() {
				s.restartNodes()
				s.inputs[1].appendRecords(30)
			})
		}, keyTwice, "otherwise a crash may let a key pass twice"},

		"checkpoint set skips a key": {routePlan{dedupKey: ownKey, groups: tables}, script.skipUnconfirmedKey, keyTwice, ""},
		"a deleted route acknowledges late": {routePlan{isQueue: true, dedupKey: ownKey, groups: single(toTable("a"), outputPlan{id: "b", kind: "keyed"})},
			script.acknowledgeForDeletedRoute, keyTwice, ""},
		"a letter is not committed": {routePlan{partitions: 2, dedupKey: sharedKey, dlq: "unique", groups: single(toTable("a"))},
			script.passDuplicateOfLetter, letterPassed, ""},
		"a queue and a shared table": {routePlan{isQueue: true, dlq: "unique", groups: sharing}, script.acceptLettersLate, outOfOrder, ""},
		"a letter and a new case":    {routePlan{dlq: "unique", groups: mixed}, script.addCaseAfterLetter, letterInCase, ""},

		"a queue and an aggregate": {routePlan{isQueue: true, aggregate: "postgres://state/db", groups: tables}, breakB,
			countedTwice, "otherwise aggregate counts it twice"},

		"a queue and a dlq": {routePlan{isQueue: true, dlq: "unique", groups: tables}, func(s script) {
			s.setFailure("a", isFull)
			s.during("b", isBroken, func() { s.setFailure("a", "") })
		}, inOutputAndDLQ, "the output may then accept it"},
		"a queue and a dlq with unique ids": {routePlan{isQueue: true, dlq: "unique", groups: tables}, breakB, letterTwice, "dlq: at-least-once"},

		// docs/reference/routes.md names these two.
		"a queue and a new case": {routePlan{isQueue: true, groups: between(byNumber)}, func(s script) {
			s.during("b", isBroken, func() { s.addCase("table") })
		}, inTwoCases, ""},
		"keyed outputs and a new case": {routePlan{groups: keyed}, func(s script) {
			s.inputs[0].appendRecords(30)
			<-time.After(100 * time.Millisecond) // before the next commit
			for _, name := range generatedNodes {
				s.w.crashNode(name)
				defer s.w.startNode(name)
			}

			s.addCase("keyed")
		}, inTwoCases, ""},

		"a lookup changes its mind": {routePlan{hasLookup: true, dlq: "unique", groups: tables}, breakB,
			inOutputAndDLQ, "otherwise a dead letter may also be in an output"},
		"a switch with a lookup moves into a fanout": {routePlan{dlq: "unique", groups: withLookup}, becomeFanout,
			inOutputAndDLQ, "otherwise a dead letter may also be in an output"},
		"a filter by chance": {routePlan{filter: byChance, groups: tables}, breakB,
			outputsDiffer, "otherwise the outputs may get different ones"},
	}
}

// Seeds vary the batches and the answers of services, so some flaws need a few of them.
func TestWhatTheOracleExcuses(t *testing.T) {
	t.Parallel()
	const seeds = 500 // the rarest flaw shows in one of about 18 runs
	for name, history := range excusedHistories() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var found []string
			for seed := uint64(0); seed < seeds && !slices.Contains(found, history.flaw) && !t.Failed(); seed++ {
				synctest.Test(t, func(t *testing.T) { found = history.play(t, seed) })
			}

			if !slices.Contains(found, history.flaw) {
				t.Errorf("no seed shows that %s, so the oracle may need no excuse for that", history.flaw)
			}
		})
	}
}

func (h excusedHistory) play(t *testing.T, seed uint64) (flaws []string) {
	plan := h.plan.clone()
	plan.partitions, plan.batchSize, plan.workers, plan.isFanout = max(plan.partitions, 1), 8, 1, len(plan.groups) > 1

	s := script{newGenerated(newEmptyWorld(t, seed))}
	defer s.w.reportFailures()
	if s.first = plan; !s.apply(plan, catalog.PositionAuto) {
		t.Fatal(s.w.story)
	}

	decoded, err := route.Decode("r.yaml", []byte(plan.yaml()), s.types, route.Options{})
	if err != nil {
		t.Fatal(err)
	}

	explained := strings.Join(route.Infer(decoded.Routes[0], s.types).Lines(), "\n")
	if !strings.Contains(explained, h.condition) {
		t.Errorf("explain lacks %q:\n%s", h.condition, explained)
	}

	s.start()
	s.waitDone()
	h.steps(s)
	series := s.series()
	s.finish()

	return s.findFlaws(series)
}

// findFlaws looks at the outputs of a series without any excuse.
func (s script) findFlaws(series string) (flaws []string) {
	note := func(isFound bool, flaw string) {
		if isFound && !slices.Contains(flaws, flaw) {
			flaws = append(flaws, flaw)
		}
	}

	var earlier []written
	expected, _ := s.expect()
	letters, holders := s.holdingsOf(series, lettersID), map[messageID]int{}
	for _, group := range s.plan.groups {
		var ids []string
		for _, output := range group.outputs {
			ids = append(ids, output.id)
		}

		held := s.holdingsOf(series, ids...)
		hasBegun := false
		for _, e := range expected {
			rows := held.of(e)
			isLacking := len(rows)+len(letters.of(e)) == 0 && !e.isFiltered
			hasBegun = hasBegun || len(rows) > 0
			note(isLacking, messageLacks)
			note(isLacking && hasBegun, gapInGroup)

			for _, r := range rows {
				holders[r.messageID]++
				isRefused := slices.ContainsFunc(s.outside.refusers[r.messageID], func(by string) bool { return by == wholeRoute || by == group.id || by == r.output })

				note(r.messageID != rows[0].messageID, keyTwice)
				note(r.messageID == rows[0].messageID && r.output != rows[0].output, inTwoCases)
				note(isRefused && len(letters[r.messageID]) >= len(s.outside.refusers[r.messageID]), inOutputAndDLQ)
				note(len(letters[r.messageID]) == 0 && len(letters.of(e)) > 0, letterPassed)
				note(group.sharesTable && slices.ContainsFunc(earlier, func(other written) bool { return other.N < r.N && other.order > r.order }), outOfOrder)
				note(group.switchBy != "" && !isRefused && len(letters[r.messageID]) > 0, letterInCase)
				note(int64(r.Seen.Count) > r.N/3+1, countedTwice)
				note(slices.ContainsFunc(earlier, func(other written) bool {
					return r.Seen.Count > 0 && other.aggregateKey() == r.aggregateKey() && (other.messageID == r.messageID) != (other.Seen == r.Seen)
				}), countsClash)
				earlier = append(earlier, r)
			}

			note(len(letters.of(e)) > len(s.refusersOf(e)), letterTwice)
		}
	}

	for _, count := range holders {
		note(s.first.filter == byChance && count < len(s.plan.groups), outputsDiffer)
	}

	return flaws
}
