package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/route"
)

const (
	// lettersID is the output of all dead letters.
	lettersID = "letters"
	// wholeRoute refuses messages before they reach a group.
	wholeRoute = "route"
)

// oracle knows what was promised. It judges by the plan, by what explain said and by what the outputs
// hold, and never looks at checkpoint records or counters.
//
// TestWhatTheOracleExcuses pins its excuses for queues, shared keys, new cases, lookups, filters by chance, late writes,
// added and removed outputs, skipped records, new series and counts.
type oracle struct {
	// promised is the weakest guarantee that explain has given for an output, or for any dlq.
	promised map[string]route.Guarantee
	// added has the groups that came later. They start wherever the route was, before lateRecords.
	added       map[string]bool
	lateRecords []int64
	// gotCase has the groups whose switch was changed.
	gotCase map[string]bool
	skipped map[messageID]bool // records
	// wasReshaped means that a single output became one of several, or the other way round.
	wasReshaped, wasRestarted bool
	lostGroup                 bool
	// formerCases are the outputs of switches that were removed.
	formerCases []string
}

func newOracle() oracle {
	return oracle{promised: map[string]route.Guarantee{}, added: map[string]bool{}, gotCase: map[string]bool{}, skipped: map[messageID]bool{}}
}

func (o *oracle) notePlan(before, after routePlan, spec *route.Spec, explained route.Inference) {
	for _, leg := range explained.Legs {
		id := lettersID
		for _, output := range spec.Outputs() {
			if output.Name == leg.Name || output.Through == nil && leg.Name == "output" {
				id = output.Endpoint.Config.(*outputConfig).ID
			}
		}

		if weakest, ok := o.promised[id]; !ok || leg.Guarantee.Compare(weakest) < 0 {
			o.promised[id] = leg.Guarantee
		}
	}

	if before.groups == nil {
		return
	}

	o.wasReshaped = o.wasReshaped || before.isFanout != after.isFanout
	o.lostGroup = o.lostGroup || len(after.groups) < len(before.groups)
	for _, old := range before.groups {
		if old.switchBy != "" && !slices.ContainsFunc(after.groups, func(group groupPlan) bool { return group.id == old.id }) {
			for _, output := range old.outputs {
				o.formerCases = append(o.formerCases, output.id)
			}
		}
	}

	for _, group := range after.groups {
		at := slices.IndexFunc(before.groups, func(old groupPlan) bool { return old.id == group.id })
		o.added[group.id] = o.added[group.id] || at < 0
		o.gotCase[group.id] = o.gotCase[group.id] || at >= 0 && len(before.groups[at].outputs) != len(group.outputs)
	}
}

func (o *oracle) noteLateRecords(first []int64) { o.lateRecords = first }

func (o *oracle) noteSkipped(partition int, from, to int64) {
	for n := from; n < to; n++ {
		o.skipped[messageID{P: partition, N: n}] = true
	}
}

func (o *oracle) noteNewSeries(plan routePlan) {
	o.wasRestarted = true
	if !plan.forgets() {
		clear(o.added)
		clear(o.skipped)
	}
}

func (o *oracle) promisesOnce(id string) bool {
	return o.promised[id].Compare(route.EffectivelyOnce) >= 0
}

// forgets reports whether a new series lacks messages that an earlier one has handled.
func (p *routePlan) forgets() bool { return p.isQueue || p.dedupKey != "" }

// expectation says what the middlewares of the input do with messages that have one key of deduplication,
// or with a single message.
type expectation struct {
	messages []messageID
	// isFiltered: it must reach no output. isBad: it is refused before the outputs. mayLack: it may be
	// left out, for example by chance.
	isFiltered, isBad, mayLack bool
	// count is its running count, or 0 if the plan doesn't determine it.
	count int
}

// expect returns the expectations for all records, and how many messages of each key the aggregate
// must count. That is nil if the plan doesn't determine it.
func (g *generated) expect() (all []*expectation, totals map[int64]int) {
	plan, byKey := &g.first, map[string]*expectation{}
	totals = map[int64]int{}
	for _, m := range g.messages() {
		e := &expectation{messages: []messageID{m}, mayLack: g.oracle.skipped[messageID{P: m.P, N: m.N}]}
		isUnreadable := m.isUnreadable() && plan.takesBadRecords()
		e.isFiltered = !isUnreadable && plan.filter == byNumber && m.N%7 == 3
		e.isBad = isUnreadable || !e.isFiltered && m.hasBadValue() && plan.transform != "" && plan.takesBadRecords()
		e.mayLack = e.mayLack || !isUnreadable && plan.filter == byChance && m.N%3 == 0

		if key := m.dedupKey(plan.dedupKey); plan.dedupKey != "" && !isUnreadable && !e.isFiltered {
			if first := byKey[key]; first != nil {
				// Either message may be the one that passes.
				first.messages, first.mayLack = append(first.messages, m), first.mayLack || e.mayLack
				continue
			}

			byKey[key] = e
		}

		if !e.isFiltered && !e.isBad {
			totals[m.aggregateKey()]++
			e.count = totals[m.aggregateKey()]
		}

		all = append(all, e)
	}

	isDetermined := g.keepsCounts() && len(g.oracle.skipped) == 0 && !g.oracle.wasRestarted && plan.filter != byChance && !plan.hasLookup && plan.dedupKey != sharedKey
	for _, e := range all {
		if !isDetermined || plan.partitions > 1 {
			e.count = 0
		}

		e.isFiltered = e.isFiltered || plan.filtersCounts && e.count > 0 && e.count%4 == 0
		e.mayLack = e.mayLack || plan.filtersCounts && e.count == 0
	}

	if !isDetermined {
		totals = nil
	}

	return all, totals
}

// keepsCounts reports whether the route's aggregate counts each message once.
func (g *generated) keepsCounts() bool {
	return g.first.aggregate != "" && g.first.aggregate != memoryState && !g.first.isQueue
}

func (g *generated) messages() (all []messageID) {
	for p, end := range g.inputEnds() {
		for n := range end {
			m := messageID{P: p, N: n}
			all = append(all, m)
			for m.I = 1; m.I < packedMessages && g.first.isPacked && !(m.isUnreadable() && g.first.takesBadRecords()); m.I++ {
				all = append(all, m)
			}
		}
	}

	return all
}

// written is a row with its output.
type written struct {
	row
	output string
}

// holdings is what some outputs hold, by message.
type holdings map[messageID][]written

func (g *generated) holdingsOf(series string, ids ...string) holdings {
	held := holdings{}
	for _, id := range ids {
		for _, r := range g.outside.rows[id] {
			if series == "" || r.series == series {
				held[r.messageID] = append(held[r.messageID], written{r, id})
			}
		}
	}

	return held
}

func (h holdings) of(e *expectation) (rows []written) {
	for _, m := range e.messages {
		rows = append(rows, h[m]...)
	}

	return rows
}

func (g *generated) checkOutputs() {
	g.outside.mu.Lock()
	defer g.outside.mu.Unlock()

	series, anySeries := g.series(), ""
	if !g.first.forgets() {
		anySeries = series
	}

	expected, totals := g.expect()
	letters := g.holdingsOf(series, lettersID)
	g.checkLetters(expected, letters)

	var all []written
	for _, group := range g.plan.groups {
		var ids []string
		for _, output := range group.outputs {
			ids = append(ids, output.id)
		}

		c := groupCheck{generated: g, group: group, ids: ids, rows: g.holdingsOf(series, ids...), letters: letters}
		c.checkNothingLost(expected, g.holdingsOf(anySeries, ids...), g.holdingsOf(anySeries, lettersID))
		var rows []written
		for _, e := range expected {
			c.checkMessage(e)
			rows = append(rows, c.rows.of(e)...)
		}

		c.checkOrder(rows)
		if group.aggregate != "" && !g.first.isQueue {
			g.checkCounts(group.id, rows, func(r row) int { return r.Again.Count }, nil)
		}

		all = append(all, rows...)
	}

	if g.keepsCounts() {
		g.checkCounts(wholeRoute, all, func(r row) int { return r.Seen.Count }, totals)
	}
}

// refusersOf returns who has refused one of the messages.
func (g *generated) refusersOf(e *expectation) (refusers []string) {
	for _, m := range e.messages {
		refusers = append(refusers, g.outside.refusers[m]...)
		if e.isBad || m.hasBadValue() && g.first.transform != "" && g.first.takesBadRecords() {
			refusers = append(refusers, wholeRoute)
		}
	}

	return refusers
}

// mayPassTwice reports whether deduplication may let two of the messages pass: explain has a condition
// that the history broke, or the operator has skipped one that an output had written.
// In a new series, the owner of a deleted route may still acknowledge the message that has the key.
// TestWhatTheOracleExcuses pins all three.
func (g *generated) mayPassTwice(e *expectation) bool {
	if len(e.messages) > 1 && slices.ContainsFunc(e.messages, func(m messageID) bool { return g.oracle.skipped[messageID{P: m.P, N: m.N}] }) {
		return true
	}

	isShared := slices.ContainsFunc(e.messages, func(m messageID) bool { return m.P != e.messages[0].P })
	return isShared && (g.plan.isFanout || g.oracle.wasReshaped || g.plan.groups[0].switchBy != "" || g.first.isQueue) || len(e.messages) > 1 && g.oracle.wasRestarted
}

func (g *generated) checkLetters(expected []*expectation, letters holdings) {
	for _, e := range expected {
		count, refusers := len(letters.of(e)), g.refusersOf(e)
		// TestWhatTheOracleExcuses pins that a letter gets another id if its output leaves a fanout.
		isOnce := g.oracle.promisesOnce(lettersID) && !g.oracle.wasReshaped && !g.mayPassTwice(e)
		if count > 0 && len(refusers) == 0 || isOnce && count > len(refusers) {
			g.w.failf("%v has %d dead letters, and was refused by %v", e.messages, count, refusers)
		}
	}
}

// groupCheck checks the outputs of one group. rows and letters are those of the last series.
type groupCheck struct {
	*generated
	group         groupPlan
	ids           []string
	rows, letters holdings
}

// isOnWay reports whether a refusal keeps a message from the group.
func (c *groupCheck) isOnWay(refuser string) bool {
	return refuser == wholeRoute || refuser == c.group.id || slices.Contains(c.ids, refuser)
}

func (c *groupCheck) checkNothingLost(expected []*expectation, rows, letters holdings) {
	// A group that was added has no gap after its first record.
	first := make([]int64, len(c.inputs))
	if c.oracle.added[c.group.id] {
		copy(first, c.oracle.lateRecords)
		for m := range c.rows {
			if !c.first.forgets() {
				first[m.P] = min(first[m.P], m.N)
			}
		}
	}

	inherited := c.inheritedRows()
	for _, e := range expected {
		refusers := c.refusersOf(e)
		wasRefused := slices.ContainsFunc(refusers, c.isOnWay) || c.oracle.added[c.group.id] && len(refusers) > 0
		isBefore := slices.ContainsFunc(e.messages, func(m messageID) bool { return m.N < first[m.P] })
		if len(rows.of(e))+len(inherited.of(e)) == 0 && !e.isFiltered && !e.mayLack && !isBefore && !(wasRefused && (c.first.drops || len(letters.of(e)) > 0)) {
			c.w.failf("%s has lost %v, which was refused by %v", c.group.id, e.messages, refusers)
		}
	}
}

// inheritedRows returns the rows of removed switches, if the group is an added one. A partition that didn't run
// between the two changes sees one switch with other targets, and each case resumes at its position.
func (c *groupCheck) inheritedRows() holdings {
	if !c.oracle.added[c.group.id] || c.group.switchBy == "" {
		return nil
	}

	return c.holdingsOf(c.series(), c.oracle.formerCases...)
}

func (c *groupCheck) checkMessage(e *expectation) {
	rows := c.rows.of(e)
	if len(rows) == 0 {
		return
	}

	if (e.isFiltered || e.isBad) && len(e.messages) == 1 {
		c.w.failf("%s has %v, which must reach no output", c.group.id, e.messages)
	}

	for _, r := range rows {
		c.checkRow(r, e)
	}

	if c.mayPassTwice(e) {
		return
	}

	isOnce := !slices.ContainsFunc(c.ids, func(id string) bool { return !c.oracle.promisesOnce(id) })
	// An output that can't take a write back keeps it when the switch changes, and a queue delivers it again.
	keepsUncommitted := c.oracle.gotCase[c.group.id] && (c.first.isQueue || slices.ContainsFunc(c.group.outputs, func(o outputPlan) bool { return o.kind == "keyed" }))
	for i, r := range rows {
		isRepeat := slices.ContainsFunc(rows[:i], func(earlier written) bool { return earlier.output == r.output })
		if isRepeat && c.oracle.promisesOnce(r.output) || i > 0 && isOnce && !keepsUncommitted {
			c.w.failf("%s has %v twice: %v", c.group.id, e.messages, rows)
		}
	}

	refusers := c.refusersOf(e)
	hasRelapsed := slices.ContainsFunc(e.messages, func(m messageID) bool { return c.outside.relapsed[m] }) && (c.oracle.wasReshaped || c.plan.isFanout || c.group.switchBy != "" || c.first.isPacked)
	// A duplicate of a dead letter may pass if the run ends before the letter's record is committed.
	// TestWhatTheOracleExcuses pins that.
	isOwnLetter := len(c.letters[rows[0].messageID]) > 0 && !slices.ContainsFunc(refusers, func(by string) bool { return !c.isOnWay(by) })
	// A switch that moves into or out of a fanout loses its verdicts. explain has the condition for that.
	lostVerdict := c.oracle.wasReshaped && slices.Contains(refusers, c.group.id)
	// A keyed output has no fence that could refuse the late write of an earlier owner.
	// A new case knows nothing of the letters of the old one. TestWhatTheOracleExcuses pins both.
	if isOwnLetter && isOnce && !rows[0].isLate && !hasRelapsed && !lostVerdict && !c.first.isQueue && !c.oracle.gotCase[c.group.id] {
		c.w.failf("%v is in %s and in the dlq; it was refused by %v", e.messages, rows[0].output, refusers)
	}
}

// checkRow checks the running count of a row, and that the switch chose its output.
func (c *groupCheck) checkRow(r written, e *expectation) {
	if e.count > 0 && r.Seen.Count != e.count {
		c.w.failf("%s has %v with the count %d, want %d", r.output, r.messageID, r.Seen.Count, e.count)
	}

	value := int(r.N)
	switch {
	// TestASwitchOnAnAggregateKeepsItsChoices pins a switch on a count in memory.
	case c.group.switchBy == byCount && c.keepsCounts():
		value = r.Seen.Count
	case c.group.switchBy != byNumber:
		return
	}

	at := slices.Index(c.ids, r.output)
	condition := c.group.outputs[at].condition
	if strings.HasSuffix(condition, "% 2 == 0") && value%2 != 0 || condition == "" && value%2 == 0 {
		c.w.failf("%s has %+v, which the switch sends elsewhere", r.output, r.row)
	}
}

// checkOrder checks that outputs which share a table were written in the order of the input.
// A queue may deliver a refused message again after later ones were written, as TestWhatTheOracleExcuses pins.
func (c *groupCheck) checkOrder(rows []written) {
	if !c.group.sharesTable || c.first.isQueue || slices.ContainsFunc(c.ids, func(id string) bool { return !c.oracle.promisesOnce(id) }) {
		return
	}

	last := map[int]int64{}
	for _, r := range slices.SortedFunc(slices.Values(rows), func(a, b written) int { return cmp.Compare(a.order, b.order) }) {
		if r.N < last[r.P] {
			c.w.failf("%s writes %v after record %d", c.group.id, r.messageID, last[r.P])
		}

		last[r.P] = r.N
	}
}

// checkCounts checks that each message has one running count, and each count of a key one message.
func (g *generated) checkCounts(who string, rows []written, countOf func(row) int, totals map[int64]int) {
	if g.first.filter == byChance || g.first.hasLookup || g.first.dedupKey != "" && totals == nil || who != wholeRoute && g.first.filtersCounts ||
		slices.ContainsFunc(g.plan.groups, func(group groupPlan) bool { return group.id == who && group.hasLookup }) {
		return // a message may reach the aggregate only when it is read again
	}

	counts, holders := map[messageID]int{}, map[string]messageID{}
	for _, r := range rows {
		count := countOf(r.row)
		if earlier, ok := counts[r.messageID]; ok && earlier != count {
			g.w.failf("%s: %v has the counts %d and %d", who, r.messageID, earlier, count)
		}

		name := fmt.Sprint("count ", count, " of key ", r.aggregateKey())
		if other, ok := holders[name]; ok && other != r.messageID {
			g.w.failf("%s: %v and %v both have the %s", who, other, r.messageID, name)
		}

		if count < 1 || totals != nil && count > totals[r.aggregateKey()] {
			g.w.failf("%s: %v has the %s, which has %d messages", who, r.messageID, name, totals[r.aggregateKey()])
		}

		counts[r.messageID], holders[name] = count, r.messageID
	}
}
