package lagtrail

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// A log grows by one each second for five hours while nobody reads it. Then a reader catches up.
func TestEstimateIsNeverTooHighAndAtMostOnePercentTooLow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const end = 5 * 3600
		var trails Set[int64]
		for written := int64(1); written <= end; written++ {
			SinceOffset(&trails, "p", 0, written)
			time.Sleep(time.Second) // of the bubble's clock
		}

		if n := len(trails.Of("p").marks); n > maxMarks {
			t.Errorf("%d marks", n)
		}

		for position := int64(0); position < end; position += 97 {
			got, want := time.Since(SinceOffset(&trails, "p", position, end)), time.Duration(end-position)*time.Second
			if got > want || got < want-end*time.Second/100 {
				t.Fatalf("at %d: %s behind, want %s", position, got, want)
			}
		}

		if since := SinceOffset(&trails, "p", end, end); !since.IsZero() {
			t.Errorf("behind since %s at the end", since)
		}
	})
}

func TestAFailedComparisonKeepsTheMarks(t *testing.T) {
	var trail Trail[int]
	first, _ := trail.Since(1, nil)
	failure := errors.New("no connection")
	if _, err := trail.Since(2, func(int) (bool, error) { return false, failure }); !errors.Is(err, failure) {
		t.Errorf("got %v", err)
	}

	if since, _ := trail.Since(2, func(int) (bool, error) { return true, nil }); !since.Equal(first) {
		t.Errorf("since %s, want %s", since, first)
	}
}
