package filesource

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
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
		callers.Go(func() { _, _ = shared.listDirectory("logs") })
		synctest.Wait()

		// The log is rotated while the first listing is under way.
		for range 1000 {
			callers.Go(func() {
				if listed, err := shared.listDirectory("logs"); err != nil || !slices.Equal(listed.rotated["app.log"], parseRotated("app.log.1")) {
					t.Errorf("found %q, %v", listed.names, err)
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
