package file

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/resume"
	"github.com/mqbridge/mqb/message"
)

func TestPositionIsSetByTheNumbersOfTheWholeLog(t *testing.T) {
	r := newRig(t, Config{Format: "raw"}, "a\nb\n")
	_, stored, _ := drain(t, r.mustOpen(message.Position{}))

	// wantAfter checks the records after the new position, or the refusal.
	wantAfter := func(value, want string) message.Position {
		t.Helper()
		partition := r.src.NewPartition("in.dat")
		ctx := resume.WithRecords(t.Context(), map[string]checkpoint.Record{partition.ID: {Position: stored}})
		at, err := r.src.Seek(ctx, partition, value)
		if err != nil {
			if reason, isRefused := strings.CutPrefix(want, "refused: "); !isRefused || !strings.Contains(err.Error(), reason) {
				t.Fatalf("%s: got %v, want %q", value, err, want)
			}

			return at
		}

		if got := readLogFrom(r, at); got != want {
			t.Fatalf("%s: got %q, want %q", value, got, want)
		}

		return at
	}

	if err := os.Rename(r.path, r.path+".1"); err != nil {
		t.Fatal(err)
	}

	write(t, r.path, "c\nd\ne\nf\n")
	wantAfter("1", "bcdef")
	wantAfter("2", "cdef")
	wantAfter("latest", "")
	wantAfter("7", "refused: has 6 records")

	stored = wantAfter("5", "f")
	wantAfter("3", "def")
	wantAfter("2", "cdef")
	wantAfter("1", "refused: begins at record 2")

	// After a gap, the number counts in the new file.
	if err := os.WriteFile(r.path, []byte("u\nv\nw\nx\ny\nz\n"), 0o644); err != nil {
		t.Fatal(err)
	}

	wantAfter("5", "z")
}

// readLogFrom joins the records of all files after a position.
func readLogFrom(r *rig, at message.Position) (text string) {
	r.Helper()
	reader, err := r.src.Open(r.Context(), connectors.Claim{
		Partition: r.src.NewPartition("in.dat"), Record: checkpoint.Record{Position: at}, Spec: &r.spec,
		Budget: message.NewBudget(message.DefaultBudget), Gate: func() error { return nil },
	})
	if err != nil {
		r.Fatal(err)
	}

	defer reader.Close()
	for {
		batch, err := reader.Read(r.Context())
		if errors.Is(err, connectors.ErrEndOfInput) {
			return text
		} else if err != nil {
			r.Fatal(err)
		}

		for i := range batch.Len() {
			text += string(batch.Payload(i))
		}

		batch.Release()
	}
}

func TestPositionGoesBackInALogWithAHeader(t *testing.T) {
	r := newRig(t, csvFile, "id\n1\n2\n3\n")
	_, stored, _ := drain(t, r.mustOpen(message.Position{}))
	write(t, r.path, "4\n")

	partition := r.src.NewPartition("in.dat")
	ctx := resume.WithRecords(t.Context(), map[string]checkpoint.Record{partition.ID: {Position: stored, Source: r.id}})
	at, err := r.src.Seek(ctx, partition, "2")
	if err != nil {
		t.Fatal(err)
	}

	if got, want := readLogFrom(r, at), `{"id":"3"}{"id":"4"}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
