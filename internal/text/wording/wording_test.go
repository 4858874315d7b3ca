package wording_test

import (
	"testing"

	"github.com/mqbridge/mqb/internal/text/wording"
)

func TestNumbersReadLikeText(t *testing.T) {
	t.Parallel()
	for n, want := range map[int64]string{0: "0 B", 1023: "1023 B", 1536: "1.5 KiB", 119407424: "113.9 MiB", 1 << 50: "1.0 PiB"} {
		if got := wording.Size(n); got != want {
			t.Errorf("%d bytes are %s, want %s", n, got, want)
		}
	}

	for n, want := range map[int]string{0: "0 records", 1: "1 record", 2: "2 records"} {
		if got := wording.Count(n, "record"); got != want {
			t.Errorf("%d records are %s, want %s", n, got, want)
		}
	}
}
