package file

import (
	"os"
	"strings"
	"testing"
	"time"
)

// sharedMemory returns a directory in a tmpfs.
func sharedMemory(t *testing.T) string {
	dir, err := os.MkdirTemp("/dev/shm", "mqb-test-") //nolint:usetesting // it must be on another file system
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })

	return dir
}

func TestMoveToAnotherFileSystem(t *testing.T) {
	t.Parallel()
	testMoves(t, sharedMemory(t))
}

func TestFileThatIsOpenForWritingStays(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "txt", deleting)
	d.dir = sharedMemory(t)
	d.name, d.cfg.Path = d.dir+"/stock.txt", d.dir+"/*"

	writer, err := os.Create(d.name)
	must(t, err)
	r := d.claim()
	for _, text := range []string{"a\n", "b", "c"} {
		_, err := writer.WriteString(text)
		must(t, err)
		r.follow()

		d.now = d.now.Add(time.Hour)
		if state := r.follow(); !state.IsBusy || !strings.Contains(state.Waits, "open for writing") {
			t.Fatalf("after %q: %+v", text, state)
		}
	}

	must(t, writer.Close())
	r.follow()
	d.wantLoaded("a", "bc")
	d.wantFiles(0)
}

func TestUploadThatSetsItsSizeFirstIsReadWhenItIsFilled(t *testing.T) {
	t.Parallel()
	for _, isSeenEmpty := range []bool{false, true} {
		d := newDropFolder(t, "csv", deleting)
		d.dir = sharedMemory(t)
		d.name, d.cfg.Path = d.dir+"/stock.csv", d.dir+"/*"

		writer, err := os.Create(d.name)
		must(t, err)

		var r *dropRun
		if isSeenEmpty {
			r = d.claim()
			r.follow()
		}

		rows := []string{"the first row", "the second row", "the third row"}
		text := d.content(rows...)
		if must(t, writer.Truncate(int64(len(text)))); !isSeenEmpty {
			r = d.claim()
		}

		for line := range strings.Lines(text) {
			if state := r.follow(); !state.IsBusy || !strings.Contains(state.Waits, "open for writing") {
				t.Fatalf("before %q: %+v", line, state)
			}

			_, err = writer.WriteString(line)
			must(t, err)
		}

		r.follow()
		d.wantLoaded(rows...)

		must(t, writer.Close())
		d.pass(10 * time.Second) // the empty file has grown
		r.follow()
		d.wantFiles(0)
	}
}
