// Package growing writes CSV files that grow until a test stops them.
//
// The files stay a few seconds ahead of a route that reads them at their rate. So each kill or freeze meets
// running partitions with unread rows, however long the test takes to get there.
package growing

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/testkit"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// headStart must be longer than the three batches that a route reads ahead of its limiter.
const headStart = 3 * time.Second

// Files are growing files in one directory. Together, their rows have the ids 1 to n.
type Files struct {
	// Pattern matches all files.
	Pattern string

	t         testing.TB
	perSecond int
	header    string
	formatRow func(id, index int) string
	stop      func() int

	mu    sync.Mutex
	files []*file
	rows  int
}

type file struct {
	path    string
	created time.Time
	rows    int
}

// CSV starts count files with the columns id and note. Each grows by perSecond rows a second.
func CSV(t testing.TB, dir string, count, perSecond int) *Files {
	t.Helper()
	f := New(t, filepath.Join(dir, "in"), perSecond, "id,note", func(id, index int) string { return fmt.Sprintf(`%d,"row, %d"`, id, index) })
	for i := range count {
		f.Add(fmt.Sprintf("%02d", i))
	}

	return f
}

// New starts without files. formatRow gets the id of a row, and its index in its file.
func New(t testing.TB, dir string, perSecond int, header string, formatRow func(id, index int) string) *Files {
	f := &Files{Pattern: filepath.Join(dir, "*.csv"), t: t, perSecond: perSecond, header: header, formatRow: formatRow}
	f.stop = testkit.Feed(t, 200*time.Millisecond, func(int) error { return f.grow() })

	return f
}

// Add starts the file NAME.csv for each name.
func (f *Files) Add(names ...string) {
	f.t.Helper()
	for _, name := range names {
		path := fleettest.Write(f.t, filepath.Dir(f.Pattern), name+".csv", f.header+"\n")

		f.mu.Lock()
		f.files = append(f.files, &file{path: path, created: time.Now()})
		f.mu.Unlock()
	}

	fleettest.Must(f.t, f.grow())
}

// grow appends all rows that are due, so a late round catches up.
func (f *Files) grow() error {
	f.mu.Lock()
	defer f.mu.Unlock()

	for _, file := range f.files {
		var text []byte
		for due := int((time.Since(file.created) + headStart).Seconds() * float64(f.perSecond)); file.rows < due; file.rows++ {
			f.rows++
			text = fmt.Appendln(text, f.formatRow(f.rows, file.rows))
		}

		opened, err := os.OpenFile(file.path, os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			return err
		}

		_, err = opened.Write(text)
		if err := errors.Join(err, opened.Close()); err != nil {
			return err
		}
	}

	return nil
}

// Paced limits a route to the rate of the files.
func (f *Files) Paced(spec string) string { return fleettest.Paced(spec, f.perSecond) }

// Parts returns a paced route from the files to parts in out. Extra lines go below the route.
func (f *Files) Parts(route, out string, extra ...string) string {
	return f.Paced(fleettest.Parts(route, f.Pattern, out, extra...))
}

// Stop ends the growth, and returns the number of rows. A paced route still has some of them to read.
func (f *Files) Stop() (rows int) {
	f.stop()
	return f.rows
}

// Finish is like Stop, but also waits until a route has committed all rows.
func (f *Files) Finish(cluster *fleet.Fleet, route string) (rows int) {
	f.t.Helper()
	rows = f.Stop()

	fleettest.Must(f.t, cluster.Until(f.t.Context(), 3*time.Minute, fmt.Sprintf("%s is done with %d rows", route, rows), func(leases fleet.Leases) bool {
		committed := 0
		for _, lease := range leases {
			if lease.Route == route && lease.State == "done" {
				position, _ := strconv.Atoi(lease.Position)
				committed += position
			}
		}

		return committed == rows
	}))

	return rows
}

// CheckParts finishes a route, and expects each row once in the parts in out.
func (f *Files) CheckParts(cluster *fleet.Fleet, route, out string) {
	f.t.Helper()
	fleettest.CheckParts(f.t, out, int64(f.Finish(cluster, route)))
}
