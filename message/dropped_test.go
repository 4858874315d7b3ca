package message

import (
	"runtime"
	"testing"
	"weak"
)

// dropSpares acquires the whole budget, which leaves room for no large spare.
func dropSpares(t *testing.T, budget *Budget) {
	lease, ok := budget.TryAcquire(budget.Size())
	if !ok {
		t.Fatal("the budget is in use")
	}

	lease.Release()
	runtime.GC()
}

func TestRunsThatPointIntoTheirLastBatchKeepFewBuffersAlive(t *testing.T) {
	budget := NewBudget(1 << 20)
	kept := map[*byte]bool{}
	for range 10 {
		batch, err := NewPool(budget, 256<<10).Get(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		kept[&batch.Arena[:1][0]] = true
		batch.Release()
		dropSpares(t, budget)

		rows := Grow[byte](budget, nil, 128<<10)
		kept[&rows[:1][0]] = true
		Recycle(budget, rows)
		dropSpares(t, budget)
	}

	if len(kept) != 2 {
		t.Errorf("%d buffers are alive, want one of each size", len(kept))
	}
}

func TestADroppedBufferIsFreed(t *testing.T) {
	budget := NewBudget(1 << 20)
	rows := Grow[int64](budget, nil, 32<<10)
	first := weak.Make(&rows[:1][0])
	Recycle(budget, rows)
	if dropSpares(t, budget); first.Value() != nil {
		t.Error("the budget keeps it alive")
	}

	if again := Grow[int64](budget, nil, 32<<10); cap(again) != 32<<10 {
		t.Errorf("the next one has room for %d", cap(again))
	}
}
