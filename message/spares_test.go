package message

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

func TestSparesAndLeasesStayWithinTheBudget(t *testing.T) {
	t.Parallel()
	const size = 1 << 20
	budget, random := NewBudget(size), rand.New(rand.NewPCG(1, 2))
	var held []*Batch
	acquired, mostSpare := int64(0), int64(0)
	for range 5000 {
		if n := 1000 << random.IntN(7); random.IntN(100) < 52 && acquired+int64(n) <= size {
			batch, err := NewPool(budget.Share(), n).Get(t.Context())
			if err != nil {
				t.Fatal(err)
			}

			held, acquired = append(held, batch), acquired+int64(n)
		} else if last := len(held) - 1; last >= 0 {
			acquired -= held[last].lease.Bytes()
			held[last].Release()
			held = held[:last]
		}

		Recycle(budget, Grow[int64](budget, nil, random.IntN(5000)))
		spare := budget.spares.bytes.Load()
		if mostSpare = max(mostSpare, spare); spare > max(size-acquired, size/reservedShare) {
			t.Fatalf("%d spare bytes beside %d acquired ones", spare, acquired)
		}
	}

	if mostSpare < size/4 {
		t.Errorf("at most %d bytes were kept", mostSpare)
	}
}

func TestRunsShareSparesUnlessABatchIsRetired(t *testing.T) {
	t.Parallel()
	budget := NewBudget(1 << 20)
	get := func() *Batch {
		batch, _ := NewPool(budget.Share(), 1000).TryGet()
		return batch
	}

	first := get()
	first.Release()
	first.Release()
	if second, third := get(), get(); second != first || third == first {
		t.Fatal("a released batch must go to exactly one other run")
	}

	first.Retire()
	first.Release()
	if get() == first {
		t.Error("a retired batch was used again")
	}
}

func TestADroppedSpareFreesItsMemoryAlthoughItsRunStillPointsToIt(t *testing.T) {
	t.Parallel()
	budget := NewBudget(4000)
	batch, _ := NewPool(budget, 1000).TryGet()
	batch.Release()
	take(t, budget, 4000)
	if cap(batch.Arena) > 0 {
		t.Errorf("it keeps %d bytes", cap(batch.Arena))
	}
}

func TestUnusedSparesAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := NewBudget(1 << 20)
		Recycle(budget, make([]byte, 1024))
		Recycle(budget, make([]byte, 4096))
		for range 3 * spareLifetime / time.Second {
			<-time.After(time.Second)
			Recycle(budget, Grow[byte](budget, nil, 1000))
		}

		if spare := budget.spares.bytes.Load(); spare != 1024 {
			t.Errorf("%d bytes are spare, want the 1024 that are used", spare)
		}

		<-time.After(3 * spareLifetime)
		if spare := budget.spares.bytes.Load(); spare != 0 {
			t.Errorf("%d bytes are spare", spare)
		}
	})
}

func TestGrowKeepsTheElementsAndWastesLittle(t *testing.T) {
	t.Parallel()
	budget := NewBudget(1 << 30)
	for n := minClass; n < 100_000; n += n/7 + 1 {
		Recycle(budget, make([]byte, n-1))
		grown := Grow(budget, []byte{1, 2}[:2:2], n)
		if string(grown) != "\x01\x02" || cap(grown) < n+2 || cap(grown) > (n+2)*3/2 {
			t.Fatalf("room for %d more: %v with the capacity %d", n, grown, cap(grown))
		}
	}
}

func TestACopyTakesOverTheLeaseOfItsBatch(t *testing.T) {
	t.Parallel()
	budget := NewBudget(1000)
	batch := budget.NewBatch(100, take(t, budget, 1000))
	if other := NewBudget(1000).TakeOver(batch); other.Bytes() != 0 {
		t.Errorf("another budget got %d bytes", other.Bytes())
	}

	lease := budget.TakeOver(batch)
	batch.Release()
	if _, ok := budget.TryAcquire(1); ok {
		t.Error("the batch has freed the memory of its copy")
	}

	lease.Release()
	whole(t, budget)
}
