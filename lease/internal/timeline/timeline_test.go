package timeline

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestARevisionIsAsOldAsTheFirstAnswerThatHadIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var revisions Timeline
		for _, revision := range []int64{10, 20, 15, 20, 30} {
			revisions.Note(revision)
			<-time.After(time.Second)
		}

		check := func(seconds map[int64]time.Duration) {
			t.Helper()
			for revision, want := range seconds {
				if got := revisions.Age(revision); got != want*time.Second {
					t.Errorf("revision %d is %v old, want %d s", revision, got, want)
				}
			}
		}
		check(map[int64]time.Duration{1: 5, 10: 5, 11: 4, 15: 4, 20: 4, 21: 1, 30: 1, 31: 0})

		revisions.Rewind(20)
		revisions.Note(25)
		check(map[int64]time.Duration{20: 4, 21: 0, 30: 0})
	})
}

func TestALongTimelineStaysSmallAndNearlyExact(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const last = 50_000
		var revisions Timeline
		for revision := range int64(last) {
			revisions.Note(revision)
			<-time.After(time.Second)
		}

		if marks := cap(revisions.marks); marks > 3000 {
			t.Errorf("room for %d marks", marks)
		}

		for revision := range int64(last) {
			if got, want := revisions.Age(revision), time.Duration(last-revision)*time.Second; got > want || got < want-want/precision {
				t.Fatalf("revision %d is %v old, want %v", revision, got, want)
			}
		}
	})
}
