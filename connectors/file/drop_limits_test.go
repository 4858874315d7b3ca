package file

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// These are limits in docs/guides/drop-folder.md. The random histories leave them out or excuse them. In each, the
// row b is lost without a gap.
func TestRowsThatADropFolderLosesInSilence(t *testing.T) {
	t.Parallel()
	for name, history := range map[string]func(d *dropFolder){
		"an upload pauses for 10 s": func(d *dropFolder) {
			continueWith, r := d.beginUpload("a"), d.claim()
			r.follow()
			d.pass(10 * time.Second)
			r.follow()
			continueWith("b\n")
			r.follow()
			r.close()
		},
		"the node stops after taking an upload": func(d *dropFolder) {
			continueWith, r := d.beginUpload("a"), d.claim()
			r.follow()
			r.close()
			continueWith("b\n")
		},
		"a file is replaced before it is begun": func(d *dropFolder) {
			d.send("b")
			d.send("a")
		},
		"a file is deleted before it is begun": func(d *dropFolder) {
			d.send("a")
			d.drain()
			d.send("b")
			must(d, os.Remove(d.name))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDropFolder(t, "csv", deleting)
			history(d)

			d.claim().follow()
			d.wantLoaded("a")
			d.wantFiles(0)
		})
	}
}

// The random histories accept these gaps. In each, all rows of the file are committed, but it isn't deleted yet.
func TestGapsOfADropFolderThatHasLostNothing(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(d *dropFolder){
		"the permissions change": func(d *dropFolder) { must(d, os.Chmod(d.name, 0o640)) },
		"it is renamed and renamed back": func(d *dropFolder) {
			must(d, errors.Join(os.Rename(d.name, d.name+".away"), os.Rename(d.name+".away", d.name)))
		},
		"it grows, and has no creation time": func(d *dropFolder) {
			token := &d.record.Position.Token
			*token = regexp.MustCompile(`("seal":"\d+:\d+:\d+):\d+`).ReplaceAll(*token, []byte("$1:0"))
			write(d, d.name, "b\n")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDropFolder(t, "csv", deleting)
			d.send("a")
			r := d.claim()
			must(t, r.load())
			r.close()

			d.awaitTick()
			change(d)
			wantFailure(t, d.claim().load(), connectors.ClassGap, "cannot tell whether")
			d.wantLoaded("a")
		})
	}
}

func TestAnEmptyMountIsAGapInAnUnfinishedFileUntilItReturns(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", deleting)
	d.send("a", "b", "c")
	r := d.claim()
	must(t, r.read(t.Context()))
	r.commit(1)
	r.close()

	must(t, errors.Join(os.Rename(d.dir, d.dir+".real"), os.Mkdir(d.dir, 0o700)))
	wantFailure(t, d.claim().load(), connectors.ClassGap, "deleted or replaced")

	must(t, errors.Join(os.Remove(d.dir), os.Rename(d.dir+".real", d.dir)))
	d.claim().follow()
	d.wantLoaded("a", "b", "c")
}

func TestRestOfAnUploadWaitsForTheNextFileIfOthersDeleteOne(t *testing.T) {
	t.Parallel()
	d := newDropFolder(t, "csv", deleting)
	continueWith, r := d.beginUpload("a"), d.claim()
	r.follow()

	d.send("b")
	must(t, r.load())
	must(t, os.Remove(d.name))
	continueWith("a2\n")
	if state := r.follow(); !strings.Contains(state.Waits, "next file") {
		t.Errorf("%+v", state)
	}

	d.wantLoaded("a", "b")
	d.send("c")
	r.follow()
	d.wantLoaded("a", "b", "a2", "c")
}
