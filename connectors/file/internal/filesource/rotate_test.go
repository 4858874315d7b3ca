package filesource

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// writtenLog is a log and the program that writes and rotates it.
type writtenLog struct {
	testing.TB
	path  string
	copy  bool // copy and empty the file, instead of renaming it
	f     *os.File
	lines int
	kept  int // rotated files that exist
}

func newWrittenLog(t testing.TB, copy bool) *writtenLog {
	t.Helper()
	l := &writtenLog{TB: t, path: filepath.Join(t.TempDir(), "app.log"), copy: copy}
	l.create()
	t.Cleanup(func() { l.f.Close() })
	return l
}

func (l *writtenLog) create() {
	l.Helper()
	f, err := os.OpenFile(l.path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	must(l, err)
	l.f = f
}

func line(i int) string { return fmt.Sprintf("2026-12-17 line %d", i) }

func (l *writtenLog) write(n int) {
	l.Helper()
	for range n {
		_, err := l.f.WriteString(line(l.lines) + "\n")
		must(l, err)
		l.lines++
	}
}

// shift renames app.log.1 to app.log.2 and so on, as logrotate does.
func (l *writtenLog) shift() {
	l.Helper()
	for n := l.kept; n > 0; n-- {
		must(l, os.Rename(fmt.Sprint(l.path, ".", n), fmt.Sprint(l.path, ".", n+1)))
	}

	l.kept++
}

func (l *writtenLog) rotate() {
	l.Helper()
	l.shift()
	if !l.copy {
		must(l, os.Rename(l.path, l.path+".1"))
		l.f.Close()
		l.create()
		return
	}

	from, err := os.Open(l.path)
	must(l, err)
	defer from.Close()
	to, err := os.Create(l.path + ".1")
	must(l, err)
	defer to.Close()
	_, err = io.Copy(to, from)
	must(l, err)
	must(l, l.f.Truncate(0))
}

// logReader follows the log in consecutive runs.
type logReader struct {
	testing.TB
	src  *Source
	id   string
	at   message.Position
	next int
	r    connectors.Reader
}

func (l *writtenLog) reader(pattern string) *logReader {
	l.Helper()
	cfg := &fileconfig.Config{Format: "raw", Path: filepath.Join(filepath.Dir(l.path), pattern)}
	s, err := New(cfg, connectors.Site{Spec: &route.Spec{BatchSize: 7, MaxRecordBytes: 1 << 20}, Env: connectors.Env{Node: "n1"}})
	must(l, err)
	r := &logReader{TB: l, src: s.(*Source)}
	r.src.QuietPeriod = time.Millisecond
	l.Cleanup(r.kill)
	return r
}

func (r *logReader) start() {
	r.Helper()
	parts, err := r.src.Partitions(r.Context())
	must(r, err)
	if len(parts) != 1 || parts[0].ID != "n1/app.log" {
		r.Fatalf("the log is the partitions %v", parts)
	}

	r.id, err = r.src.Identify(r.Context(), parts[0], r.id)
	must(r, err)
	claim := connectors.Claim{Partition: parts[0], Budget: message.NewBudget(64 << 20)}
	claim.Record.Position, claim.Record.Source = r.at, r.id
	r.r, err = r.src.Open(r.Context(), claim)
	must(r, err)
}

func (r *logReader) kill() {
	if r.r != nil {
		_ = r.r.Close()
		r.r = nil
	}
}

// readTo expects each line up to line n once and in order. If n is the last line, it also expects
// the end.
func (r *logReader) readTo(n int, end bool) {
	r.Helper()
	for r.next < n {
		b, err := r.r.Read(r.Context())
		if err != nil {
			r.Fatalf("after line %d: %v", r.next-1, err)
		}

		for i := range b.Len() {
			if got := string(b.Payload(i)); got != line(r.next) || b.Msg(i).Ordinal != int64(r.next) {
				r.Fatalf("record %d is %q, want %q", b.Msg(i).Ordinal, got, line(r.next))
			}

			r.next++
		}

		r.at = b.End
		b.Release()
	}

	if !end {
		return
	}

	if b, err := r.r.Read(r.Context()); !errors.Is(err, connectors.ErrEndOfInput) {
		r.Fatalf("at the end: batch %v, %v", b, err)
	}
}

func rotations(t *testing.T, test func(t *testing.T, copy bool, pattern string)) {
	for _, way := range []string{"renamed", "copied and emptied"} {
		for _, pattern := range []string{"app.log", "app.log*", "*.log"} {
			t.Run(way+", "+pattern, func(t *testing.T) {
				t.Parallel()
				test(t, way != "renamed", pattern)
			})
		}
	}
}

func TestAFollowedLogGoesOnAfterARotation(t *testing.T) {
	t.Parallel()
	rotations(t, func(t *testing.T, copy bool, pattern string) {
		l := newWrittenLog(t, copy)
		l.write(10)
		r := l.reader(pattern)
		r.start()
		r.readTo(10, true)
		for range 3 {
			l.write(20) // not read when the log is rotated
			l.rotate()
			r.readTo(l.lines, true)
			l.write(20)
			r.readTo(l.lines, true)
		}
	})
}

func TestALogThatWasRotatedWhileNobodyReadLosesAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	rotations(t, func(t *testing.T, copy bool, pattern string) {
		l := newWrittenLog(t, copy)
		l.write(30)
		r := l.reader(pattern)
		r.start()
		r.readTo(14, false)
		r.kill()
		for range 3 {
			l.write(25)
			l.rotate()
		}

		l.write(5)
		r.start()
		r.readTo(60, false)
		r.kill()
		l.rotate()
		r.start()
		r.readTo(l.lines, true)
	})
}

func TestALogIsBusyOnlyWhileItFollowsARenamedFile(t *testing.T) {
	t.Parallel()
	l := newWrittenLog(t, false)
	r := l.reader("app.log")
	r.start()
	expect := func(when string, isBusy bool) {
		t.Helper()
		r.readTo(l.lines, true)
		if got := r.r.(*RotatedLog).IdleState().IsBusy; got != isBusy {
			t.Fatalf("%s: IsBusy is %v", when, got)
		}
	}

	l.write(3)
	expect("at the end of the live file", false)
	l.rotate()
	expect("after a rotation", true)
	l.write(3)
	expect("in the next file", false)
	must(t, os.Rename(l.path, filepath.Join(t.TempDir(), "app.log")))
	expect("after the file was moved away", false)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
