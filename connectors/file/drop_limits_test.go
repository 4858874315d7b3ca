package file

import (
	"os"
	"testing"
	"time"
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
