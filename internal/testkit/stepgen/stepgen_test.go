package stepgen

import (
	"encoding/json"
	"reflect"
	"testing"
)

// Hazard: a failure of a generated test can't be repeated with its seed.
func TestASeedAlwaysGivesTheSameCase(t *testing.T) {
	for seed := range uint64(200) {
		format := Format(seed % 2) // #nosec G115 -- 0 or 1
		if !reflect.DeepEqual(New(seed, format, 4, 20), New(seed, format, 4, 20)) {
			t.Fatalf("seed %d gave two different cases", seed)
		}
	}
}

// Hazard: a short way that declines a whole batch is never tested, since each batch has an invalid record.
func TestSomeBatchesAreCleanAndOthersAreNot(t *testing.T) {
	const cases, batches = 200, 4
	clean := 0
	for seed := range uint64(cases) {
		for _, batch := range New(seed, JSON, batches, 50).Batches {
			isClean := true
			for _, record := range batch {
				isClean = isClean && json.Valid(record)
			}

			if isClean {
				clean++
			}
		}
	}

	if percent := 100 * clean / (cases * batches); percent < 50 || percent > 85 {
		t.Errorf("%d %% of the batches have only valid JSON, want 50 to 85", percent)
	}
}
