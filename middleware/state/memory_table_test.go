package state

import (
	"bytes"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

func TestTheMemoryTableKeepsWhatAnLRUListKeeps(t *testing.T) {
	t.Parallel()
	for _, maxKeys := range []int{1, 20, 1000} {
		var table memoryTable
		model, _ := simplelru.NewLRU[keyDigest, memoryValue](maxKeys, nil)
		random := rand.New(rand.NewPCG(1, 2)) // #nosec G404 -- a repeatable test
		for step := range 20_000 {
			size := random.IntN(200)
			if step%500 == 0 {
				size = 3 * chunkBytes
			}

			key := digestOf(strconv.Itoa(random.IntN(50)))
			value := memoryValue{Value{bytes.Repeat([]byte{byte(step)}, size), int64(step)}, time.Duration(step)}
			table.put(key, value)
			table.trim(maxKeys)
			model.Add(key, value)

			key = digestOf(strconv.Itoa(random.IntN(50)))
			got, has := table.get(key)
			if want, ok := model.Peek(key); has != ok || !bytes.Equal(got.Data, want.Data) || got.Version != want.Version || got.expires != want.expires {
				t.Fatalf("%d keys, step %d: version %d (%v), want %d (%v)", maxKeys, step, got.Version, has, want.Version, ok)
			}

			if len(table.chunks) > 12 {
				t.Fatalf("%d keys, step %d: %d bytes take %d chunks", maxKeys, step, table.liveBytes, len(table.chunks))
			}
		}
	}
}

func TestAKeyInMemoryIsNotAnObjectForTheCollector(t *testing.T) {
	const keys = 10_000
	value := memoryValue{Value: Value{Data: []byte(`{"n":1}`)}}
	allocations := testing.AllocsPerRun(1, func() {
		var table memoryTable
		for i := range keys {
			table.put(keyDigest{byte(i), byte(i >> 8)}, value)
		}
	})

	if allocations > keys/20 {
		t.Errorf("%d keys took %.0f allocations", keys, allocations)
	}
}
