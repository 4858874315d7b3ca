package message_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mqbridge/mqb/message"
)

// randomBatch has keys, times, metadata and rows. Some of its messages may have been changed or removed.
func randomBatch(random *rand.Rand, tables []*message.Table) *message.Batch {
	text := func() []byte { return fmt.Append(nil, random.Uint64())[:random.IntN(8)] }
	batch := &message.Batch{}
	batch.DescribeAll(tables[random.IntN(len(tables))])
	for i := range random.IntN(6) {
		batch.Append(text(), random.Int64(), random.Int64())
		for range random.IntN(5) {
			switch random.IntN(12) {
			case 0, 1:
				batch.SetKey(text())
			case 2, 3:
				batch.SetTime(random.Int64N(3) - 1)
			case 4:
				batch.Describe(tables[1+random.IntN(len(tables)-1)], message.OpUpdate)
				batch.NoteBefore(random.IntN(3), text())
			case 5:
				batch.Arena = append(batch.Arena, '\n')
			case 6:
				batch.PutKey(random.IntN(i+1), text())
			default:
				batch.AddMeta(string(text()), text())
			}
		}
	}

	if random.IntN(4) == 0 {
		batch.Keep(func(int) bool { return random.IntN(4) > 0 })
	}

	return batch
}

func describeMessages(batch *message.Batch) (lines []string) {
	for i := range batch.Len() {
		millis, hasTime := batch.Time(i)
		line := fmt.Sprintf("%d %d %q %#v %d %v %s", batch.Msg(i).Ordinal, batch.Msg(i).Next, batch.Payload(i), batch.Key(i), millis, hasTime, describe(batch.Row(i)))
		for pair := range batch.MetaLen(i) {
			name, value := batch.MetaAt(i, pair)
			line += fmt.Sprintf(" %q=%q", name, value)
		}

		lines = append(lines, line)
	}

	return lines
}

func TestAppendAllCopiesLikeAppendFrom(t *testing.T) {
	tables := []*message.Table{nil, newTable("orders"), newTable("photos")}
	for seed := range uint64(5000) {
		random := rand.New(rand.NewPCG(seed, 0))
		got, want := &message.Batch{Arena: []byte{}}, &message.Batch{Arena: []byte{}}
		for range 3 {
			added := randomBatch(random, tables)
			got.AppendAll(added)
			for i := range added.Len() {
				want.AppendFrom(added, i)
			}

			clear(added.Arena)
		}

		if got, want := describeMessages(got), describeMessages(want); !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %q, want %q", seed, got, want)
		}

		// Removed messages and old keys must not take memory in the copy.
		if got.Bytes() > want.Bytes()+want.Len() {
			t.Fatalf("seed %d: %d messages take %d bytes, want about %d", seed, got.Len(), got.Bytes(), want.Bytes())
		}
	}
}

func TestAnEmptyKeyDiffersFromNone(t *testing.T) {
	t.Parallel()
	for _, payload := range []string{"", "x"} {
		batch := message.NewBatch()
		batch.Append([]byte(payload), 0, 1)
		batch.SetKey([]byte{})
		if batch.Key(0) == nil {
			t.Errorf("the key beside %q is %#v", payload, batch.Key(0))
		}
	}
}
