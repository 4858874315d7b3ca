// Package dbtest checks that a db.Target keeps its contract, and has a source and a target in memory.
package dbtest

import (
	"testing"

	"github.com/mqbridge/mqb/internal/db"
)

// Run runs the suite. newTarget returns a target with an empty database of its own, which the suite closes.
// The tests run in parallel.
func Run(t *testing.T, newTarget func(t *testing.T) db.Target) {
	for name, test := range map[string]func(*fixture){
		"OnlyOneClaimWins":             onlyOneClaimWins,
		"AnOldTermIsFenced":            anOldTermIsFenced,
		"ItemsAreStored":               itemsAreStored,
		"SessionsOfATermCommitAtOnce":  sessionsOfATermCommitAtOnce,
		"EndSessionsEndsEarlierTerms":  endSessionsEndsEarlierTerms,
		"WritesAppearAtCommit":         writesAppearAtCommit,
		"AnEndedContextStopsACall":     anEndedContextStopsACall,
		"ACopyAppearsWhenRevealed":     aCopyAppearsWhenRevealed,
		"StageReplacesAnEarlierCopy":   stageReplacesAnEarlierCopy,
		"ReplaceMakesRowsEqual":        replaceMakesRowsEqual,
		"ValuesArriveExactly":          valuesArriveExactly,
		"AValueThatDoesNotFitIsNamed":  aValueThatDoesNotFitIsNamed,
		"SimilarKeysStayApart":         similarKeysStayApart,
		"ASetIsAppliedInOrder":         aSetIsAppliedInOrder,
		"PatchesKeepValues":            patchesKeepValues,
		"MovesChangeKeys":              movesChangeKeys,
		"LargeSetsAreApplied":          largeSetsAreApplied,
		"ATableMayHaveOnlyAKey":        aTableMayHaveOnlyAKey,
		"EqualRowsAreDeletedOneByOne":  equalRowsAreDeletedOneByOne,
		"AUniqueIndexNeverLosesARow":   aUniqueIndexNeverLosesARow,
		"ColumnsAreAltered":            columnsAreAltered,
		"IndexesAndTablesAreAltered":   indexesAndTablesAreAltered,
		"AlterDoesNotCommit":           alterDoesNotCommit,
		"OtherColumnsAreLeftAlone":     otherColumnsAreLeftAlone,
		"NamesMayHaveQuotesAndSpaces":  namesMayHaveQuotesAndSpaces,
		"AStagingTableTakesChangesToo": aStagingTableTakesChangesToo,
		"StageBorrowsTypes":            stageBorrowsTypes,
		"ARebuildChangesTypes":         aRebuildChangesTypes,
		"ARebuildChangesTheKey":        aRebuildChangesTheKey,
		"PurgeDeletesListsAndRanges":   purgeDeletesListsAndRanges,
		"IndexesSurviveARebuild":       indexesSurviveARebuild,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newFixture(t, newTarget(t)))
		})
	}
}
