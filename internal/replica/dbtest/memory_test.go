package dbtest

import (
	"context"
	"testing"
)

// The other cases need locks, indexes or conversions, or repeat a change of a definition.
func TestTheTargetInMemoryBehavesAsRealOnes(t *testing.T) {
	for _, altersInTransaction := range []bool{true, false} {
		for _, test := range []func(*fixture){
			onlyOneClaimWins, anOldTermIsFenced, itemsAreStored, sessionsOfATermCommitAtOnce, endSessionsEndsEarlierTerms, writesAppearAtCommit,
			aSetIsAppliedInOrder, patchesKeepValues, movesChangeKeys, equalRowsAreDeletedOneByOne, stageBorrowsTypes, aRebuildChangesTheKey,
		} {
			target := &Target{AltersInTransaction: altersInTransaction}
			test(newFixture(t, target.Client(context.Context.Err, func(State) {})))
		}
	}
}
