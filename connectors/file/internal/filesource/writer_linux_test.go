package filesource

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/route"
)

// This is all that mqb learns about the uploads of another user.
func TestWriteWithoutACloseIsSeenWithoutALease(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	dir := t.TempDir()
	source, err := New(&fileconfig.Config{Path: dir + "/*.txt", Format: "raw", Delete: true}, connectors.Site{Spec: &route.Spec{}})
	check(err)
	_, err = source.Partitions(t.Context())
	check(err)

	name := filepath.Join(dir, "stock.txt")
	want := func(isWritten bool, when string) {
		t.Helper()
		f, err := os.Open(name)
		check(err)

		if isBeingWritten(f, name) != isWritten {
			t.Errorf("%s: being written is not %t", when, isWritten)
		}

		check(f.Close())
	}

	upload := func() *os.File {
		writer, err := os.Create(name)
		check(err)
		_, err = writer.WriteString("a\n")
		check(err)
		want(true, "after a write")

		return writer
	}

	check(upload().Close())
	want(false, "after the close")

	check(os.Chtimes(name, time.Time{}, time.Unix(1, 0)))
	want(false, "after only its time was set")

	writer := upload()
	check(errors.Join(os.Remove(name), os.WriteFile(name, nil, 0o600)))
	_, err = writer.WriteString("b\n")
	want(false, "after a write to the last file of the name")
	check(errors.Join(err, writer.Close()))
}
