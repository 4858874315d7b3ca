package avro

import (
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/spill"
)

// polars writes a whole table as one block.
func TestBlocksBeyondTheLimitGoToDisk(t *testing.T) {
	var blocks []block
	var want []string
	for i, size := range []int{10, 300_000, 20, 900_000, 400_000} {
		text := strings.Repeat("abcde"[i:i+1], size)
		blocks, want = append(blocks, block{1, string(appendBytes(nil, []byte(text)))}), append(want, `"`+text+`"`)
	}

	for _, compression := range []string{"none", "gzip", "snappy", "zstd"} {
		var area spill.Area
		got, _, err := readFile(fileOf(t, `"string"`, compression, randomSync, blocks...), typed.Place{}, Options{MaxMemory: 1 << 20, Spill: &area})
		if area.Close(); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %.10q (%v)", compression, got, err)
		}
	}
}
