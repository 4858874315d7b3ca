package file

import (
	"errors"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

func BenchmarkLargeCSVRecord(b *testing.B) {
	r := newRig(b, csvFile, "a,b\n1,"+strings.Repeat("x", 15<<20)+"\n1,2\n")
	b.SetBytes(15 << 20)
	b.ReportAllocs()
	for b.Loop() {
		rd := r.mustOpen(message.Position{})
		if _, _, err := drain(b, rd); !errors.Is(err, connectors.ErrEndOfInput) {
			b.Fatal(err)
		}

		rd.Close()
	}
}
