//go:build servers

package status

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
)

// After a restore of the store, the file has records after the position. The input may no longer have them.
func TestAnAppendedFileIsCutUnlessItsInputHasAGap(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		path := filepath.Join(w.t.TempDir(), "out")
		read := func() string {
			text, err := os.ReadFile(path)
			w.must(err)
			return string(text)
		}

		w.start("a")
		w.applyRoute("r", fmt.Sprintf("input: {topic: {}}, output: {file: {path: %q, format: raw}}", path))
		w.produce(3)
		w.pass(20 * time.Second)
		w.kill("a")

		committed := read()
		w.must(os.WriteFile(path, []byte(committed+"later\n"), 0o600))
		w.fault.Store(&fault{"open input", connectors.ClassGap, "the records have expired"})
		w.start("a")
		w.pass(30 * time.Second)
		if got, trouble := read(), w.route("a").Trouble; committed == "" || got != committed+"later\n" || trouble == nil || !trouble.Stopped {
			w.t.Errorf("at the gap, the file has %q; trouble: %+v", got, trouble)
		}

		// The route may get another output before this input answers, and then write the same records there.
		w.fault.Store(&fault{"open input", connectors.ClassConnection, "refused"})
		w.pass(2 * time.Minute)
		if got := read(); got != committed {
			w.t.Errorf("the file has %q, want %q", got, committed)
		}
	})
}
