package records

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
)

// Each batch of the route is written before the next one is read, so only the reader could keep itself waiting.
func TestRecordsOfAnySizeArriveBesideARouteThatHasFilledTheBudget(t *testing.T) {
	t.Parallel()
	var want []string
	for _, size := range []int{10, 256 << 10, 10, 1 << 20, 1<<20 + 1, 3 << 20, 10} {
		want = append(want, strings.Repeat("x", size))
	}

	for _, format := range []string{"raw", "normal", "csv"} {
		for _, packing := range []compress.Codec{compress.None, compress.Zstd} {
			stored := strings.Join(want, "\n") + "\n"
			if packing != compress.None {
				stored = string(pack(t, packing, stored))
			}

			synctest.Test(t, func(t *testing.T) {
				rig := newRig(t, fileconfig.Config{Format: format, Compression: string(packing), CSV: fileconfig.CSVConfig{Columns: []string{"a"}}}, stored)
				rig.budget = message.NewBudget(16 << 20).For("route r")
				reader := rig.mustOpen(message.Position{})
				first, err := reader.Read(t.Context()) // it now reads ahead
				must(t, err)
				skipped := first.Len()
				first.Release()

				for ok := true; ok; {
					_, ok = rig.budget.For("route stuck").TryAcquire(64 << 10)
				}

				got, _, err := drain(t, reader)
				isSame := func(got, want string) bool { return got == want || got == fmt.Sprintf(`{"a":%q}`, want) }
				if !errors.Is(err, connectors.ErrEndOfInput) || !slices.EqualFunc(got, want[skipped:], isSame) {
					t.Errorf("%s, %s: %d records, %v", format, packing, skipped+len(got), err)
				}
			})
		}
	}
}

func TestALargeRecordIsNotReadBeforeThereIsMemoryForIt(t *testing.T) {
	t.Parallel()
	for _, format := range []string{"raw", "normal", "csv"} {
		synctest.Test(t, func(t *testing.T) {
			rig := newRig(t, fileconfig.Config{Format: format, CSV: fileconfig.CSVConfig{Columns: []string{"a"}}}, strings.Repeat("x", 3<<20)+"\n")
			rig.budget = message.NewBudget(4 << 20)
			reader := rig.mustOpen(message.Position{})
			elsewhere, _ := rig.budget.TryAcquire(1 << 20)

			read := make(chan *message.Batch, 1)
			go func() {
				batch, _ := reader.Read(t.Context())
				read <- batch
			}()

			if synctest.Wait(); len(read) > 0 {
				t.Fatalf("%s: the record was read beyond the budget", format)
			}

			elsewhere.Release()
			batch := <-read
			if _, ok := rig.budget.TryAcquire(2 << 20); ok || batch.Len() != 1 {
				t.Errorf("%s: the batch has %d records, or isn't charged", format, batch.Len())
			}
		})
	}
}
