package file

import (
	"slices"
	"testing"

	"github.com/mqbridge/mqb/connectors/internal/records"
)

func TestTheEndOfAFileIsBeforeItsUnfinishedRecord(t *testing.T) {
	const before = "id\n1\n\"2\n"
	for target, want := range map[string][]string{"latest": {`{"id":"2\n3"}`}, "earliest": {`{"id":"1"}`, `{"id":"2\n3"}`}} {
		r := newRig(t, Config{Format: "csv", CSV: CSVConfig{Header: true}, Mode: "subscribe"}, before)
		r.mustOpen(records.Position{}.Encode())
		start, err := r.src.Seek(t.Context(), r.src.NewPartition("in.dat"), target)
		if err != nil {
			t.Fatal(err)
		}

		write(t, r.path, "3\"\n")
		if got, _, err := drain(t, r.mustOpen(start)); !slices.Equal(got, want) {
			t.Errorf("%s: got %q (%v), want %q", target, got, err, want)
		}
	}
}
