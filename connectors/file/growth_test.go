package file

import (
	"errors"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

func TestFilesShareAListingThatBeginsAfterTheirCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		count, proceed := 0, make(chan struct{})
		shared := listings{readNames: func(string) ([]string, error) {
			if count++; count > 1 {
				return []string{"app.log", "app.log.1", "other.log.1"}, nil
			}

			<-proceed
			return []string{"app.log"}, nil
		}}

		var callers sync.WaitGroup
		callers.Go(func() { _, _ = shared.findRotated("logs", "app.log") })
		synctest.Wait()

		// The log is rotated while the first listing is under way.
		for range 1000 {
			callers.Go(func() {
				if names, err := shared.findRotated("logs", "app.log"); err != nil || !slices.Equal(names, []string{"app.log.1"}) {
					t.Errorf("found %q, %v", names, err)
				}
			})
		}

		synctest.Wait()
		close(proceed)
		callers.Wait()
		if count != 2 {
			t.Errorf("1,001 files took %d listings, want 2", count)
		}
	})
}

func TestAnIdleLogDoesNotListItsDirectory(t *testing.T) {
	t.Parallel()
	log := newWrittenLog(t, false)
	log.write(3)
	reader := log.reader("app.log")
	reader.src.listings.readNames = func(string) ([]string, error) { return nil, errors.New("the directory was listed") }
	reader.start()

	reader.readTo(3, true)
}

func TestAnIdleFileHoldsNoBuffers(t *testing.T) {
	t.Parallel()
	rig := newRig(t, Config{Format: "csv", CSV: CSVConfig{Header: true}}, "id\n1\n")
	reader := rig.mustOpen(message.Position{})
	reader.exitOnEmpty = false
	records, busyPool := reader.records.(*csvRecords), reader.pool
	expect := func(want ...string) {
		t.Helper()
		if got, _, err := drain(t, reader); err != nil && !errors.Is(err, connectors.ErrEndOfInput) || !slices.Equal(got, want) {
			t.Fatalf("read %q, %v, want %q", got, err, want)
		}
	}

	expect(`{"id":"1"}`)
	if len(records.buffer) != minBuffer || reader.smallPool == nil {
		t.Errorf("a file of 5 bytes has a buffer of %d, or a large batch", len(records.buffer))
	}

	expect()
	if records.buffer != nil || reader.pool == busyPool || reader.smallPool != nil {
		t.Error("the idle reader keeps its memory")
	}

	must(t, os.WriteFile(reader.path, []byte("id\n1\n2\n"), 0o600))
	expect(`{"id":"2"}`)
}
