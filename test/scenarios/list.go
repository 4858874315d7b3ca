// Package scenarios lists the failures that leases and fences must survive, and the
// tests that prove it.
package scenarios

import (
	"fmt"
	"strings"
)

// Test names a test and its package, relative to the module. Name may include a subtest
// after a slash.
type Test struct{ Package, Name string }

// Scenario is one row of docs/reference/generated/scenarios.md.
type Scenario struct {
	// ID is the number of the scenario, if it has one.
	ID string
	// What happens, and what must be true then.
	What, Holds string
	Tests       []Test
	// Open names features that are not built yet.
	Open string
}

// Group is a table of docs/reference/generated/scenarios.md.
type Group struct {
	Title string
	Rows  []Scenario
}

func in(pkg string, names ...string) (tests []Test) {
	for _, name := range names {
		tests = append(tests, Test{pkg, name})
	}

	return tests
}

func all(tests ...[]Test) (out []Test) {
	for _, list := range tests {
		out = append(out, list...)
	}

	return out
}

// stores names a behaviour of the stores' suite, for the memory store. All other stores
// run the whole suite too.
func stores(behaviour string) []Test { return in("checkpoint/memory", "TestStore/"+behaviour) }

const system = "test/system/scenarios"

// List has all scenarios in the order of the page.
var List = []Group{
	{"Owners, leases, coordinator", []Scenario{
		{ID: "1", What: "an owner is frozen longer than its lease and wakes in the middle of a write",
			Holds: "the write changes nothing, the partition stops quietly, no crash loop",
			Tests: all(in("test/system/e2e", "TestWokenNodeStopsAtItsGate", "TestKafkaToPostgresExactlyOnceThroughKillFreezeAndFreezeInsideTransaction"),
				in("connectors/file", "TestSinkConformance/json/a_late_publish_by_a_previous_owner_changes_nothing"))},
		{ID: "2", What: `frozen between "I may write" and the write`, Holds: "refused: the comparison is in the write",
			Tests: all(in(system, "TestZombieIsRefusedByEveryStore"), in("test/system/e2e", "TestWriteOfAZombieFrozenBetweenCheckAndWriteIsRefusedByTheStore"))},
		{ID: "3", What: "an old write arrives after the successor's first one", Holds: "refused, although it was valid when it was sent",
			Tests: all(in(system, "TestWriteThatArrivesAfterTheSuccessorsClaimIsRefused"), in("connectors/sqlx", "TestFenceAloneStopsAZombieWhoseSessionLives"),
				in("checkpoint/mongodb", "TestDelayedUpdateAfterTheSuccessorsClaimIsRefused"), in("checkpoint/s3", "TestDelayedPutAfterTheSuccessorsClaimIsRefused"), stores("stale_epoch"))},
		{ID: "4", What: "a successor has claimed and not written yet, then the old write arrives", Holds: "refused: the claim itself raises the version",
			Tests: all(in(system, "TestWriteThatArrivesAfterTheSuccessorsClaimIsRefused"), stores("concurrent_claims_never_lower_the_epoch"))},
		{ID: "5", What: "an owner is cut off from the coordinator, its output is not", Holds: "it stops at its own deadline, before the lease can end",
			Tests: all(in(system, "TestOwnerCutOffFromTheCoordinatorStopsBeforeItsSuccessorBegins"), in("cluster", "TestCutOffNodeComesBackWithNewEpochs"))},
		{ID: "6", What: "an owner is cut off from its output or input, but not from the coordinator",
			Holds: "it keeps the lease, reads no further, settles nothing, gives the partition back after `give_up_after`",
			Tests: all(in(system, "TestOwnerCutOffFromItsOutputKeepsTriesGivesUpAndGoesOn"), in("actors", "TestRunsThatGetNowhereBackOffAndGiveUp"),
				in("test/system/e2e", "TestUnreachableBrokerAtStartIsRetriedWithBackoff"), in("connectors/kafka", "TestBrokerKilledAndStartedAgainWhileReading"))},
		{ID: "7", What: "keepalives go out, replies are lost", Holds: "counts as lost",
			Tests: all(in(system, "TestOwnerCutOffFromTheCoordinatorStopsBeforeItsSuccessorBegins/replies_are_lost"), in("lease", "TestTheDeadlineIsAnchoredBeforeTheKeepaliveWasSent", "TestALeaseEndsThoughKeepalivesArrive"))},
		{ID: "8", What: "the wall clock jumps", Holds: "no effect: no decision reads it (invariant 7)",
			Tests: in(system, "TestWallClockThatJumpsDecidesNothing")},
		{ID: "9", What: "a clock runs slow", Holds: "the margin is larger than the error",
			Tests: all(in(system, "TestGateClosesBeforeTheLeaseEndsOnASlowClock"), in("lease", "TestGateOpensStaysOpenAndClosesBeforeTheLeaseCanEnd"))},
		{ID: "10", What: "the lease ends in the middle of many commits", Holds: "what was committed stays, the rest is read again",
			Tests: in("actors", "TestCoordinatorOutageSuspendsAndANewRunFollows")},
		{ID: "11", What: "a frozen scheduler wakes after another one took over", Holds: "its writes are refused",
			Tests: in("cluster", "TestFrozenLeadersWriteIsRefusedAfterItWokeUp", "TestLeaderThatLosesAndWinsItsSeatListsUnderItsNewTerm")},
		{ID: "12", What: "a restart and a hand-off meet on one node", Holds: "one run at a time",
			Tests: all(in("lease", "TestARestartOfTheSameNodeTakesANewEpoch"), in("cluster", "TestSecondProcessOfANameIsRefusedUntilTheFirstIsGone"))},
		{ID: "13", What: "the scheduler dies in the middle of its writes", Holds: "its successor continues from the stored state",
			Tests: in("cluster", "TestLeaderKilledInTheMiddleOfItsWritesIsSucceeded")},
		{ID: "14", What: "the coordinator's leader changes; the coordinator is gone for 30 s", Holds: "unfenced runs pause at their deadline, and resume afterwards",
			Tests: all(in(system, "TestCoordinatorOutageOf30SecondsSuspendsAndLosesAndDoublesNothing"), in("lease/raft", "TestANewLeaderTakesOverAndNothingIsLost"),
				in("lease/etcd", "TestANewLeaderTakesOverAndNothingIsLost"))},
		{ID: "15", What: "the coordinator comes back from an older backup", Holds: "no epoch is used twice",
			Tests: all(in(system, "TestCoordinatorRestoredFromAnOlderBackup"), in("actors", "TestFencedByAnOperatorTheOwnerStartsOver"),
				in("lease/etcd", "TestAWatchDoesNotGoOnInAStoreRestoredFromABackup"))},
		{ID: "16", What: "a watcher misses events that were compacted", Holds: "it lists again and misses nothing",
			Tests: all(in("lease", "TestMirrorFollowsThroughCutsAndCompaction"), in("lease/etcd", "TestCompactionWhileAWatcherIsBehindLosesNothing"))},
		{ID: "17", What: "many leases end at once", Holds: "bounded moves, no herd",
			Tests: all(in(system, "TestMassLeaseExpiryMovesOnlyWhatWasLost"), in("cluster", "TestTenThousandPartitionsArePlacedAndTakenOver"),
				in("cluster/plan", "TestPlanHandsOffNoMoreThanTheBudgetByChoice"))},
		{ID: "27", What: "a node comes and goes", Holds: "partitions do not follow it",
			Tests: all(in(system, "TestNodeThatFlapsIsNotFollowed"), in("cluster", "TestFlappingNodeIsNotFollowed"), in("cluster/plan", "TestPlanUnsettledNodeGetsNothingWhileOthersCan"))},
		{ID: "28", What: "partitions are added", Holds: "they are found, and read from their beginning",
			Tests: all(in("cluster", "TestNewPartitionsAppearWithinSecondsAndVanishedOnesStay"), in("test/system/e2e", "TestNewAndGrowingFilesAreNoticed"),
				in("connectors/kafka", "TestNewPartitionsAreFound"))},
	}},
	{"Checkpoints and crashes", []Scenario{
		{ID: "18", What: "the store falls back to an older copy", Holds: "the regression is detected, and the partition stops",
			Tests: all(in(system, "TestStoreThatFellBackToAnOlderCopyStopsThePartition"), stores("record_went_back"), stores("record_below_the_floor"),
				in("connectors/file", "TestSinkConformance/json/a_part_after_the_position_is_refused"))},
		{ID: "19", What: "a write succeeded, its reply was lost", Holds: "read again; our own write is success",
			Tests: all(in(system, "TestLostReplyOfAWriteIsLookedForAndIsSuccess"), stores("lost_reply_is_success"), in("connectors/sqlx", "TestLostReplyOfCommitIsNotWrittenTwice"),
				in("checkpoint/mongodb", "TestLostReplyOfAnUpdateIsSuccess"), in("checkpoint/s3", "TestLostReplyOfAPutIsSuccess"), in("cluster", "TestLostRepliesChangeNothingInTheEnd"))},
		{ID: "20", What: "a torn record", Holds: "an error, without an automatic fallback",
			Tests: all(stores("torn_record"), in("checkpoint", "TestTornRecordIsNeverDecoded"), in("checkpoint/file", "TestTornNewestVersionNeverFallsBackToTheOneBefore"))},
		{ID: "21", What: "a crash after the write, before the position", Holds: "T1 and T2: nothing twice. T3: records since the last commit",
			Tests: all(in("test/system/e2e", "TestKillBetweenAnyTwoStepsOfAPart", "TestKillAtAnyStepOfWritingToKafkaLosesNothing"), in("actors/pipeline", "TestCrashAtAnyStepOfThePartProtocol", "TestCommitsThatFailAreRepeatedByTheNextRun"),
				in("connectors/sqlx", "TestServerKilledWhileCommitting"))},
		{ID: "22", What: "a crash after the position, before the source is told", Holds: "nothing lost, nothing twice",
			Tests: all(in("test/system/e2e", "TestKillBetweenAnyTwoStepsOfAPart"), in("actors/pipeline", "TestSettlementCutOffByTheEndOfTheRunIsRepeated"))},
		{ID: "23", What: "the source dropped what we had not read", Holds: "a gap, never a silent jump",
			Tests: all(in("connectors/kafka", "TestRetentionPassingThePositionIsAGapAndNoJump"), in("connectors/file", "TestTruncatedReplacedAndRewrittenFilesAreGaps"))},
		{ID: "24", What: "a record that cannot be handled", Holds: "only this record is affected; `on_error` decides",
			Tests: all(in("test/system/e2e", "TestMalformedRowCostsThatRowAlone", "TestWhatKafkaRefusesIsDeadLetteredInKafkaWhateverIsKilled"), in("connectors/sqlx", "TestBadRowsAreFoundAmongThousands"))},
		{ID: "25", What: "SIGTERM with full buffers", Holds: "what fits is committed, the rest is read again, and the ownership is released last",
			Tests: all(in(system, "TestSIGTERMWithFullBuffersAndADeadlineThatIsTooShort"), in("actors", "TestDrainCommitsWhatWasRead", "TestDrainGivesBackWhatWaitsInAMiddleware"),
				in("daemon", "TestDefaultsMakeAWorkingNodeThatDrainsOnSIGTERM", "TestSecondSignalStopsAtOnce"))},
		{ID: "26", What: "one route panics again and again", Holds: "the others continue",
			Tests: in("actors", "TestPanicStormInOneRouteLeavesTheOthersAlone")},
		{ID: "29", What: "object stores answer 409 and 412", Holds: "retries and conflicts are distinguished",
			Tests: all(in("checkpoint/s3", "TestConflictOfConcurrentRequestsIsRetried", "TestGoneRecordIsRegressedWhateverTheAnswer"), in("connectors/objectstore", "TestMultipartUploads"))},
		{ID: "30", What: "a Kafka producer of an older epoch; commit markers on their way", Holds: "fenced; positions wait for the markers",
			Tests: in("connectors/kafka", "TestTransactionMarkersAndAbortedRecordsMoveThePosition", "TestTransactionalSink/fenced_while_writing")},
		{ID: "31", What: "disk full; no file descriptor left", Holds: "stops with a message, resumes by itself, loses nothing",
			Tests: all(in(system, "TestOutOfFileDescriptorsLosesNothing"), in("connectors/file", "TestDiskFullLosesNothing"), in("test/system/e2e", "TestDiskFullWhileWritingAPartLosesNothing"))},
	}},
	{"Of this protocol", []Scenario{
		{What: "without the fence and the gate a zombie doubles rows", Holds: "the tests can fail",
			Tests: in("test/system/e2e", "TestWithoutTheFenceAZombieDoublesRows")},
		{What: "all of etcd is gone for minutes", Holds: "fenced runs and listeners continue, and make way for a successor",
			Tests: in(system, "TestFencedRoutesOutlastAnOutageOfEtcd", "TestRunsThatContinueMakeWayForAnUnseenSuccessor")},
		{What: "a Kafka broker without its controller answers with old positions", Holds: "no position goes back, and no reset is advised",
			Tests: all(in("checkpoint/kafka", "TestAnOldAnswerOfADeposedLeaderCostsNoPosition"), in("connectors/kafka", "TestARunThatFindsAnOldRecordWritesNothingWhenItLeaves"))},
		{What: "a Kafka broker without its controller answers an input", Holds: "the reader moves to the new leader, and reports no gap",
			Tests: in("connectors/kafka", "TestAnInputBelievesNoDeposedBroker", "TestAGapNeedsTheWordOfTwoBrokers")},
		{What: "a replica or a deposed primary of a database answers with old positions", Holds: "the route retries, and no reset is advised",
			Tests: all(in("checkpoint/mongodb", "TestAPrimaryWithoutItsMajorityCostsOnlyRetries"), in("checkpoint/postgres", "TestAnOldServerStopsARouteOnlyIfItConfirmsWrites"),
				in("checkpoint/mysql", "TestAnOldServerStopsARouteOnlyIfItConfirmsWrites"))},
		{What: "a deposed primary knows an id that its successor lacks", Holds: "the record is not lost",
			Tests: all(in("connectors/mongodb", "TestWhatATransactionSawOnADeposedPrimaryDecidesNothing"), in("connectors/sqlx", "TestAMessageIsSkippedOnlyIfTheServerOfTheCommitKnowsIt"))},
		{What: "a member of the coordinator answers from the past", Holds: "it costs a retry, and a restored coordinator still stops the route",
			Tests: all(in("lease/etcd", "TestADeposedLeaderEndsNoLeaseThatItDoesNotKnow", "TestAMemberThatReadsFromThePastStopsNoRoute", "TestARestoredEtcdStillStopsARoute"),
				in("lease/raft", "TestALeaderServesNoReadOlderThanThatOfAFollower", "TestAMemberWithAnOldCopyCostsOnlyARetry"))},
		{What: "the state of a raft member is damaged", Holds: "doctor names the member, and its advice repairs it",
			Tests: in(system, "TestDoctorFindsADamagedRaftLogAndItsAdviceRepairsIt")},
		{What: "an actor panics at any message", Holds: "each partition runs again, and nothing is lost or doubled",
			Tests: in("test/simulation", "TestActorsPanic")},
		{What: "a connector panics in the background", Holds: "only its run ends",
			Tests: in("actors", "TestAPanicInTheBackgroundOfAConnectorEndsItsRun")},
		{What: "the wait of a commit for its standby is canceled", Holds: "nothing is acknowledged",
			Tests: all(in("internal/db/postgres", "TestACommitThatNoStandbyConfirmedFails"), in("connectors/sqlx", "TestAnOutboxTrustsNoRowThatOnlyThePrimaryHas"))},
		{What: "an owner froze inside its transaction, with locks", Holds: "the successor ends its session and writes within 2 × TTL",
			Tests: all(in(system, "TestZombieThatHoldsTheSinksLocksIsRefusedAndDelaysNobody"), in("connectors/sqlx", "TestFrozenOwnerIsEndedByItsSuccessorAndWritesNothingWhenItWakes"),
				in("checkpoint/mysql", "TestFrozenOwnerThatHoldsTheRowLosesIt"))},
		{What: "the id of that session was used again", Holds: "the newer session is spared",
			Tests: all(in("internal/db/postgres", "TestEndSessionSparesAReusedProcessID"), in("internal/db/mysql", "TestEndSessionSparesAReusedConnectionID"))},
		{What: "a late write of an earlier try", Holds: "is not mistaken for the next one",
			Tests: stores("late_write_of_an_earlier_commit")},
		{What: "a fence that matches no row", Holds: "aborts the transaction",
			Tests: in("checkpoint/postgres", "TestFenceStatementAbortsTheTransaction")},
		{What: "an UPDATE that changes nothing", Holds: "counts as matched",
			Tests: in("internal/db/mysql", "TestUnchangedRowIsCounted")},
		{What: "a lock time-out undoes one statement", Holds: "no transaction is left open",
			Tests: in("checkpoint/mysql", "TestLockTimeoutLeavesNoTransactionOpen")},
		{What: "one key twice in a transaction", Holds: "upserted in order",
			Tests: in("connectors/sqlx", "TestRepeatedKeyInOneTransactionIsUpsertedInOrder")},
		{What: "a plain read while a commit is pending", Holds: "waits for its outcome",
			Tests: all(in("checkpoint/postgres", "TestLoadWaitsForAPendingCommit"), in("checkpoint/mysql", "TestLoadWaitsForAPendingCommit"), in("checkpoint/sqlite", "TestLoadWaitsForAPendingCommit"))},
		{What: "an object store that compares only when a PUT begins", Holds: "is refused by name",
			Tests: in("checkpoint/s3", "TestStoreThatComparesWhenThePutBeginsIsRefused")},
		{What: "a file's name is linked anew by a writer that slept", Holds: "it is fenced; nobody reads it",
			Tests: in("checkpoint/file", "TestSleepingWriterThatLinksARemovedNameIsFenced")},
		{What: "a follower of the coordinator is frozen, slow or cut off", Holds: "other nodes keep their epochs",
			Tests: all(in(system, "TestFrozenEtcdFollowerCostsNoEpoch", "TestFrozenRaftFollowerCostsOtherNodesNoEpoch"),
				in("lease/etcd", "TestNoCallWaitsForABadFollower"), in("lease/raft", "TestABadFollowerDisturbsNoOtherMember"))},
		{What: "a frozen raft leader wakes", Holds: "no stale read, no renewal of an expired lease",
			Tests: in("lease/raft", "TestALeaderThatWakesServesNoStaleReadAndKeepsNoDeadLease")},
		{What: "kill -9 of coordinator members in the middle of writes", Holds: "acknowledged writes survive",
			Tests: in("lease/raft", "TestWhatWasAcknowledgedSurvivesKill9")},
		{What: "the disk under the coordinator of one node hangs or is full", Holds: "its partitions run on healthy nodes within 3 × TTL, and `drain` works",
			Tests: all(in(system, "TestNodeWithABadDiskLosesItsPartitionsToHealthyOnes"), in("lease/raft", "TestALeaderWhoseDiskHangsIsReplaced",
				"TestALeaderWhoseDiskIsFullIsReplacedAndDoesNotPanic"), in("lease", "TestALeaseEndsThoughKeepalivesArrive"))},
		{What: "all disks are slow", Holds: "a leader is elected",
			Tests: in("lease/raft", "TestSlowDisksElectALeader")},
		{What: "a voter lost its disk", Holds: "it joins as new and never votes twice",
			Tests: in("lease/raft", "TestAVoterThatLostItsDiskJoinsAsNew")},
		{What: "a changed route while a part is promised", Holds: "the old generation finishes it",
			Tests: all(in("actors", "TestNewGenerationFinishesThePromiseOfTheOld"), in("cluster/catalog", "TestOlderSpecsStayWhileARecordNamesThem"))},
		{What: "a second route on one directory; the same route re-created", Holds: "refused; nothing twice",
			Tests: in("test/system/e2e", "TestSecondRouteOnTheSameDirectoryIsRefused", "TestDeletedAndRecreatedRouteDoublesNothing")},
		{What: "a reset while the owner runs", Holds: "the owner is fenced",
			Tests: all(in("cluster/catalog", "TestResetFencesTheRunningOwner"), in("test/system/e2e", "TestCheckpointResetOnARunningRouteLosesAndDoublesNothing"))},
		{What: "a run ignores its cancellation", Holds: "visible, and the ownership ends after a deadline",
			Tests: all(in("cluster", "TestWedgedOwnerLosesItsPartitionOnlyAfterItsTime"), in("cluster/plan", "TestPlanTakesAWedgedPartitionElsewhereAndKeepsItThere"))},
		{What: "group offsets right after a transaction; a group that is in use", Holds: "the record is the authority; refuses the route",
			Tests: in("connectors/kafka", "TestGroupOffsetsStartAndMirror", "TestGroupWithLiveMembersIsRefused")},
	}},
}

const pageHead = `# Scenarios

<!-- Generated from test/scenarios/list.go by go run ./test/scenarios/run -write. -->

These are the failures that mqb has to survive, what must hold in each, and the tests that show it. ` + "`make scenarios`" + ` runs them.
A name after a slash is a subtest. Every implementation runs the conformance suites, but the tables name only one.
`

// Page returns docs/reference/generated/scenarios.md.
func Page() string {
	var text strings.Builder
	text.WriteString(pageHead)
	for _, group := range List {
		fmt.Fprintf(&text, "\n## %s\n\n| # | Scenario | Must hold | Test |\n|---|---|---|---|\n", group.Title)
		for _, scenario := range group.Rows {
			var tests []string
			for _, test := range scenario.Tests {
				tests = append(tests, fmt.Sprintf("`%s` (%s)", test.Name, test.Package))
			}

			if scenario.Open != "" {
				tests = append(tests, "not built: "+scenario.Open)
			}

			fmt.Fprintf(&text, "| %s | %s | %s | %s |\n", scenario.ID, scenario.What, scenario.Holds, strings.Join(tests, ", "))
		}
	}

	return text.String()
}
