package simulation

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/route"
)

// script is a history of a given route, which the oracle of generated routes judges.
type script struct{ *generated }

// runScript fails unless explain promises this much for all outputs. The seeds only vary the batches.
func runScript(t *testing.T, plan routePlan, promise route.Guarantee, steps func(s script)) {
	t.Parallel()
	plan.partitions, plan.batchSize, plan.workers, plan.isFanout = 1, 8, 1, len(plan.groups) > 1
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			s := script{newGenerated(newEmptyWorld(t, seed))}
			defer s.w.reportFailures()
			if s.first = plan; !s.apply(plan, catalog.PositionAuto) {
				t.Fatal(s.w.story)
			}

			s.start()
			s.waitDone()
			steps(s)
			s.finish()
			for id, promised := range s.oracle.promised {
				if promised.Compare(promise) < 0 {
					t.Errorf("%s is only %s", id, promised)
				}
			}
		})
	}
}

// during adds records while an output fails, lets the route try a few times, and then calls act.
func (s script) during(id, failure string, act func()) {
	s.setFailure(id, failure)
	s.inputs[0].appendRecords(30)
	<-time.After(9 * time.Second)
	synctest.Wait()
	if act != nil {
		act()
		<-time.After(5 * time.Second)
	}

	s.setFailure(id, "")
}

// change applies an edited plan without --position.
func (s script) change(edit func(plan *routePlan)) {
	next := s.plan.clone()
	edit(&next)
	if !s.apply(next, catalog.PositionAuto) {
		s.w.failf("the change was refused")
	}
}

// single returns a group for each output.
func single(outputs ...outputPlan) (groups []groupPlan) {
	for _, output := range outputs {
		groups = append(groups, groupPlan{id: "group-" + output.id, outputs: []outputPlan{output}})
	}

	return groups
}

func toTable(id string) outputPlan { return outputPlan{id: id, kind: "table", database: "main"} }

// between returns a switch between the tables a and b.
func between(by string) []groupPlan {
	first := toTable("a")
	first.condition = switchConditions[by]
	return []groupPlan{{id: "switch", switchBy: by, outputs: []outputPlan{first, toTable("b")}}}
}

func TestAnAggregateGivesARecordTheSameResultAgain(t *testing.T) {
	plan := routePlan{aggregate: "postgres://state/db", filtersCounts: true, groups: single(toTable("a"))}
	runScript(t, plan, route.ExactlyOnce, func(s script) { s.during("a", isFull, nil) })
}

// The state in memory goes with its node, so only the stored choices lead a record the same way.
func TestASwitchOnAnAggregateKeepsItsChoices(t *testing.T) {
	runScript(t, routePlan{aggregate: memoryState, groups: between(byCount)}, route.AtLeastOnce, func(s script) {
		s.during("b", isBroken, func() {
			for _, name := range generatedNodes {
				s.w.crashNode(name)
				s.w.startNode(name)
			}
		})
	})
}

func TestCheckpointSetKeepsTheChoicesOfASwitch(t *testing.T) {
	runScript(t, routePlan{groups: between(byChance)}, route.ExactlyOnce, func(s script) {
		s.during("b", isBroken, s.skipRecords)
		if len(s.oracle.skipped) == 0 {
			s.w.failf("no record was skipped")
		}
	})
}

// The run learns of the new position only when it commits the route's record, and promises a part before that.
func TestAPositionMayBeSetIntoAPartThatIsAboutToBePromised(t *testing.T) {
	plan := routePlan{groups: single(outputPlan{id: "a", kind: "parts"}, toTable("b"))}
	runScript(t, plan, route.ExactlyOnce, func(s script) {
		s.setFailure("a", isDown)
		s.inputs[0].appendRecords(6)
		synctest.Wait()
		s.skipRecords()
		s.during("a", isDown, nil)
	})
}

func TestANewCaseWaitsForTheOutputThatIsBehind(t *testing.T) {
	runScript(t, routePlan{groups: between(byNumber)}, route.ExactlyOnce, func(s script) {
		added := toTable("c")
		added.condition = "n % 4 == 0"
		s.during("b", isBroken, func() {
			s.change(func(plan *routePlan) { plan.groups[0].outputs = append([]outputPlan{added}, plan.groups[0].outputs...) })
		})
	})
}

func TestDeduplicationDoesNotWaitForADeletedRoute(t *testing.T) {
	runScript(t, routePlan{dedupKey: ownKey, groups: single(toTable("a"))}, route.ExactlyOnce, func(s script) {
		s.during("a", isBroken, func() { s.startAgain("delete", s.plan.clone()) })
	})
}

// Hazard: the keys of records that only the remaining output has written look as if their run had lost them.
func TestDeduplicationKnowsWhatTheLastOutputOfAFanoutHasWritten(t *testing.T) {
	plan := routePlan{dedupKey: ownKey, groups: single(toTable("a"), toTable("slow"))}
	runScript(t, plan, route.ExactlyOnce, script.removeSlowOutput)
}

// The same hazard, if the route stays a fanout.
func TestDeduplicationKnowsWhatTheOtherOutputsOfAFanoutHaveWritten(t *testing.T) {
	plan := routePlan{dedupKey: ownKey, groups: single(toTable("a"), toTable("b"), toTable("slow"))}
	runScript(t, plan, route.ExactlyOnce, script.removeSlowOutput)
}

// removeSlowOutput removes the last output while the others are ahead. No later run reads the records
// that they have written.
func (s script) removeSlowOutput() {
	s.setFailure("slow", isBroken)
	s.inputs[0].appendRecords(8 - s.inputEnds()[0])
	<-time.After(time.Second)

	// Runs begin, and end before they read.
	s.setFailure(inputID, isDown)
	<-time.After(5 * time.Second)
	s.change(func(plan *routePlan) {
		plan.groups = plan.groups[:len(plan.groups)-1]
		plan.isFanout = len(plan.groups) > 1
	})
	<-time.After(5 * time.Second)
	s.setFailure(inputID, "")
}

func TestARunningRouteStartsAgainInAnotherDatabase(t *testing.T) {
	runScript(t, routePlan{groups: single(toTable("a"))}, route.ExactlyOnce, func(s script) { s.startAgain("earliest", s.plan.clone()) })
}

// The database that an output has left keeps its old record, under the same name.
func TestADatabaseThatAnOutputLeftIsNotTakenForItsNewAddress(t *testing.T) {
	plan := routePlan{groups: single(toTable("a"), outputPlan{id: "b", kind: "parts"})}
	runScript(t, plan, route.ExactlyOnce, func(s script) {
		moved := s.plan.clone()
		moved.groups[0].outputs[0].database = "second"
		s.apply(moved, catalog.PositionEarliest)
		s.oracle.noteNewSeries(s.first)
		s.waitDone()

		replaced := s.plan.clone()
		replaced.groups[0] = single(toTable("c"))[0]
		s.apply(replaced, catalog.PositionKeep)
	})
}

func TestAPromisedPartIsFinishedAfterATransformThatReadsTheClock(t *testing.T) {
	plan := routePlan{transform: byClock, groups: single(outputPlan{id: "a", kind: "parts"})}
	runScript(t, plan, route.ExactlyOnce, func(s script) { s.during("a", isBroken, nil) })
}

func TestAnOutputThatIsTunedFinishesThePartThatItPromised(t *testing.T) {
	plan := routePlan{groups: single(outputPlan{id: "a", kind: "parts"}, outputPlan{id: "b", kind: "parts"})}
	runScript(t, plan, route.ExactlyOnce, func(s script) {
		s.during("a", isBroken, func() { s.change(func(plan *routePlan) { plan.groups[0].outputs[0].tuning++ }) })
	})
}

// Regression: the record had moved to the table, but the part was finished in the former store. The
// promise stayed, and the run started again without end.
func TestAPromisedPartIsFinishedAfterItsRecordHasMovedToATable(t *testing.T) {
	runScript(t, routePlan{groups: single(outputPlan{id: "a", kind: "parts"})}, route.ExactlyOnce, func(s script) {
		s.during("a", isBroken, func() {
			s.change(func(plan *routePlan) { plan.groups, plan.isFanout = append(plan.groups, single(toTable("b"))...), true })
			s.change(func(plan *routePlan) { plan.groups, plan.isFanout = plan.groups[1:], false })
		})
	})
}

func TestARecordThatALookupRefusedStaysOutOfTheOutput(t *testing.T) {
	plan := routePlan{hasLookup: true, dlq: "unique", groups: single(toTable("a"))}
	runScript(t, plan, route.EffectivelyOnce, func(s script) { s.during("a", isBroken, nil) })
}

func TestARecordThatWasLeftOutOnceIsNotWrittenAfterLaterChanges(t *testing.T) {
	plan := routePlan{filter: byChance, groups: between(byNumber)}
	plan.groups[0].sharesTable = true
	runScript(t, plan, route.ExactlyOnce, func(s script) {
		for range 3 {
			s.during("a", isBroken, nil)
			s.during("b", isBroken, nil)
		}
	})
}

func TestAVerdictNamesOneMessageOfAPackedRecord(t *testing.T) {
	plan := routePlan{isPacked: true, dlq: "unique", groups: single(toTable("a"))}
	runScript(t, plan, route.EffectivelyOnce, func(s script) { s.during(lettersID, isBroken, nil) })
}

func TestTheLettersOfAFanoutAreWrittenOnce(t *testing.T) {
	plan := routePlan{transform: byNumber, dlq: "same", groups: single(toTable("a"), toTable("b"))}
	runScript(t, plan, route.ExactlyOnce, func(s script) { s.during("b", isBroken, nil) })
}

// Regression: the ids had the name of the switch, which changes with the settings of its outputs.
func TestTheLettersOfASwitchKeepTheirIDsWhenTheRouteChanges(t *testing.T) {
	groups := append(between(byNumber), between(byNumber)...)
	groups[0].hasLookup = true
	groups[1].id, groups[1].outputs[0].id, groups[1].outputs[1].id = "other", "c", "d"
	runScript(t, routePlan{dlq: "unique", groups: groups}, route.AtLeastOnce, func(s script) {
		s.during("d", isBroken, func() { s.change(func(plan *routePlan) { plan.groups[0].outputs[0].tuning++ }) })
		if !s.oracle.promisesOnce(lettersID) {
			s.w.failf("the letters are only %s", s.oracle.promised[lettersID])
		}
	})
}

func TestATunedOutputWithoutANameKeepsItsInbox(t *testing.T) {
	runScript(t, routePlan{isQueue: true, groups: single(toTable("a"), toTable("b"))}, route.ExactlyOnce, func(s script) {
		s.during("b", isBroken, func() { s.change(func(plan *routePlan) { plan.groups[0].outputs[0].tuning++ }) })
	})
}

// Regression: the case got the inbox of a removed table, and skipped what that one had written. The history
// shows it in four of five runs.
func TestANewCaseDoesNotInheritTheInboxOfAnotherOutput(t *testing.T) {
	t.Parallel()
	for range 5 {
		runSeed(t, 18676, func(t *testing.T, seed uint64) {
			g := newGenerated(newEmptyWorld(t, seed))
			defer g.w.reportFailures()
			g.runHistory()
		})
	}
}

func TestATableKeepsItsInboxWhenOtherOutputsComeAndGo(t *testing.T) {
	runScript(t, routePlan{isQueue: true, groups: single(toTable("a"))}, route.ExactlyOnce, func(s script) {
		become := func(outputs ...outputPlan) {
			s.change(func(plan *routePlan) { plan.groups, plan.isFanout = single(outputs...), len(outputs) > 1 })
			<-time.After(5 * time.Second)
		}

		// The messages that a has written stay unacknowledged through both changes.
		become(toTable("a"), toTable("b"))
		s.during("b", isBroken, func() {
			s.setFailure(inputID, isDown)
			become(toTable("a"))
			become(toTable("a"), toTable("c"))
			s.setFailure(inputID, "")
		})
	})
}

func TestTheAnswersForAPackedRecordHaveDifferentIDs(t *testing.T) {
	plan := routePlan{isPacked: true, groups: single(outputPlan{id: "a", kind: "keyed"})}
	plan.groups[0].hasRequest = true
	runScript(t, plan, route.AtLeastOnce, func(script) {})
}

// The case of the switch gets the name of the removed output, so the change looks like a new address.
func TestAnOutputStaysUntilThePositionHasLeftItsDatabase(t *testing.T) {
	runScript(t, routePlan{groups: single(toTable("old"))}, route.ExactlyOnce, func(s script) {
		for _, name := range generatedNodes {
			s.w.crashNode(name)
			defer s.w.startNode(name)
		}

		added := between(byNumber)
		added[0].outputs[0].database, added[0].outputs[1].database = "second", "second"
		s.change(func(plan *routePlan) { plan.groups, plan.isFanout = append(plan.groups, added...), true })

		next := s.plan.clone()
		next.groups, next.isFanout = next.groups[1:], false
		if s.apply(next, catalog.PositionKeep) {
			s.w.failf("the output was removed while its database had the position")
		}
	})
}
