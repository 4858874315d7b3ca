// Package exports generates histories of a folder without rotation, and judges what a reader loads from it.
//
// The files have names that a rotation could have made, and often begin alike. A seed gives the same steps
// each time, but the file system decides which inodes are reused.
package exports

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// headBytes is how much of a file a reader compares under the file's own name.
const headBytes = 4 << 10

// Options are the settings of a Folder.
type Options struct {
	// WholeLines makes the writers pause only after a line. A run that ends with its files takes any last line as complete,
	// as TestUnfinishedLastLineIsDeliveredWhenTheInputEnds and TestGrowthInsideADeliveredLastLineIsAGap pin.
	WholeLines bool
	// Note gets a description of each step.
	Note func(format string, args ...any)
}

// Folder is a directory, and the programs that export into it.
type Folder struct {
	Path     string // of the input: a pattern, or one name
	Format   string // of the input
	HeadRows int    // how many rows fill the first 4 KiB

	t       testing.TB
	options Options
	random  *rand.Rand
	dir     string
	names   []fileName
	column  string // the name of the last column, which may be very long
	padding string // its value
	zeros   string // many files begin with them
	lots    int    // makes each new row unique

	files  []*file // all that there ever were, oldest first
	judges []*Judge
}

type fileName struct {
	name, family string
	isNumbered   bool // a rotation could have made the name
}

// file is what a name had between two replacements.
type file struct {
	fileName
	inode      uint64
	isGone     bool
	isReturned bool // it came after an earlier file of the name was deleted
	isInPlace  bool // it has overwritten the earlier file
	wasEmpty   bool // it had no whole row with text at some time
	isSettled  bool // it hasn't changed since all readers caught up

	text    []byte
	rows    []row
	ends    map[string]int // of the rows in text, by payload
	stored  []byte         // text, or its compressed form
	written int            // how much of stored is on disk
	rest    []row          // the unfinished last line of a file that has gone, which a reader may deliver
	pauses  []row          // the unfinished lines at which its writer has paused
	due     int            // how many rows were complete when the readers last caught up
}

type row struct{ line, payload string }

// NewFolder draws the kind of a history. dir must be empty.
func NewFolder(t testing.TB, dir string, seed int, options Options) *Folder {
	f := &Folder{t: t, options: options, random: rand.New(rand.NewPCG(uint64(seed), 2)), dir: dir, Format: "csv", column: "note"}
	f.padding = strings.Repeat("x", pick(f, 60, 300, 300, 1500))
	f.HeadRows = headBytes/len(f.padding) + 1

	ext := ".csv"
	switch f.random.IntN(8) {
	case 0, 1:
		f.column += strings.Repeat("_and_more", 500)
	case 2:
		f.Format, ext = "raw", ".jsonl"
	case 3:
		f.Format, ext, f.zeros = "raw", ".txt", strings.Repeat("\x00", pick(f, 512, 5000))
	}

	for _, family := range []string{pick(f, "stock", "data", "export"), "part"}[:pick(f, 1, 1, 2)] {
		if family != "part" {
			f.names = append(f.names, fileName{family + ext, family, false}, fileName{family + ext, family, false})
		}

		for range 1 + f.random.IntN(2) {
			label := pick(f, "-%d", "-%d", ".%d", "-2027-01-0%d", "_2027010%d")
			for i := range 1 + f.random.IntN(3) {
				f.names = append(f.names, fileName{family + fmt.Sprintf(label, i+1) + ext + pick(f, "", "", "", ".gz"), family, true})
			}
		}
	}

	f.Path = filepath.Join(dir, pick(f, "*", "*", "*"+ext, "*"+ext, f.names[0].name))
	options.Note("%s as %s, %d bytes of padding, a column name of %d, %d zeros", filepath.Base(f.Path), f.Format, len(f.padding), len(f.column), len(f.zeros))
	return f
}

func pick[T any](f *Folder, choices ...T) T { return choices[f.random.IntN(len(choices))] }

// Step makes one change.
func (f *Folder) Step() {
	name := pick(f, f.names...)
	switch old, choice := f.fileAt(name.name), f.random.IntN(100); {
	case old == nil:
		f.export(name, choice < 50)
	case old.written < len(old.stored) && choice < 90:
		f.write(old, f.path(old), true)
	case old.isSettled && choice < 50:
		f.remove(old)
		if next := pick(f, f.names...); choice < 30 && f.fileAt(next.name) == nil {
			f.export(next, choice < 15) // on ext4, it gets the inode
		}
	case choice < 76:
		f.options.Note("%s grows", old.name)
		f.extend(old, f.newRows(len(old.rows), 1+f.random.IntN(f.HeadRows)))
		f.write(old, f.path(old), true)
	case choice < 88 && len(old.rows) > 0:
		f.edit(old)
	default:
		f.export(name, choice%2 == 0)
	}

	for _, judge := range f.judges {
		judge.applyRules()
	}
}

// Settle says that each reader has had the time to load all that there is. Only then may a file be deleted.
// TestAnUnfinishedFileThatHasGoneIsAGap and TestLinesThatALogSkipsInSilence pin earlier deletions.
func (f *Folder) Settle() {
	for _, file := range f.files {
		if file.isGone {
			continue
		}

		file.isSettled = file.written == len(file.stored)
		for file.due < len(file.rows) && (file.isSettled || !file.isPacked() && file.ends[file.rows[file.due].payload] <= file.written) {
			file.due++
		}
	}
}

func (f *Folder) fileAt(name string) *file {
	for _, file := range f.files {
		if file.name == name && !file.isGone {
			return file
		}
	}

	return nil
}

func (f *Folder) path(file *file) string { return filepath.Join(f.dir, file.name) }

func (f *file) isPacked() bool { return strings.HasSuffix(f.name, ".gz") }

// newRows returns rows that no file has had. Most have the same length, so an old offset often fits a new file.
func (f *Folder) newRows(first, count int) (rows []row) {
	for i := first; i < first+count; i++ {
		f.lots++
		layout, padding := `{"lot":"L%05d","sku":"S%05d","note":"%s"}`+"\n", f.padding
		if f.Format == "csv" {
			layout = "L%05d,S%05d,%s\n"
		}

		if i == first && f.random.IntN(4) == 0 {
			padding = padding[f.random.IntN(20):]
		}

		line := fmt.Sprintf(layout, f.lots, i, padding)
		rows = append(rows, row{line, f.payloadOf(line)})
	}

	return rows
}

// payloadOf returns what a reader makes of a line, or of a piece of one, without leading zero bytes.
func (f *Folder) payloadOf(line string) string {
	line = strings.Trim(line, "\x00\n")
	if f.Format != "csv" {
		return line
	}

	fields := strings.Split(line+",,", ",")
	return `{"lot":"` + fields[0] + `","sku":"` + fields[1] + `","` + f.column + `":"` + fields[2] + `"}`
}

// drawRows returns the rows of an export, which often repeats an earlier one.
func (f *Folder) drawRows() (rows []row, kind string) {
	var earlier []row
	if len(f.files) > 0 {
		earlier = f.files[max(len(f.files)-1-f.random.IntN(4), 0)].rows
	}

	switch choice := f.random.IntN(100); {
	case choice < 18:
		return nil, "no rows"
	case choice < 55 && len(earlier) > 1:
		same := pick(f, len(earlier)-1, min(f.HeadRows, len(earlier)-1), 1+f.random.IntN(len(earlier)-1))
		return slices.Concat(earlier[:same], f.newRows(same, len(earlier)-same+f.random.IntN(3)-1)), fmt.Sprintf("a snapshot with %d earlier rows", same)
	case choice < 63 && len(earlier) > 0:
		return slices.Concat(earlier, f.newRows(len(earlier), f.random.IntN(3))), fmt.Sprintf("a copy of %d earlier rows", len(earlier))
	}

	rows = f.newRows(0, pick(f, 1, 3, 2*f.HeadRows, 2*f.HeadRows, 3*f.HeadRows, pick(f, 2, 2, 20)*f.HeadRows))
	switch {
	case f.zeros == "":
	case f.random.IntN(3) == 0:
		rows[0] = row{f.zeros + "\n", ""}
	default:
		rows[0].line = f.zeros + rows[0].line
	}

	return rows, "new rows"
}

func (f *Folder) export(name fileName, isRenamed bool) {
	rows, kind := f.drawRows()
	f.options.Note("%s gets %s, by rename: %v", name.name, kind, isRenamed)
	file := f.put(name, rows, isRenamed)

	if f.random.IntN(5) == 0 {
		f.options.Note("%s keeps an old time, as with cp -p", name.name)
		old := time.Date(2020, 1, 1+f.random.IntN(2), 0, 0, 0, 0, time.UTC)
		f.must(os.Chtimes(f.path(file), old, old))
	}
}

// edit changes, removes or inserts a row as sed -i does.
func (f *Folder) edit(old *file) {
	at, change := f.random.IntN(len(old.rows)), pick(f, [2]int{1, 1}, [2]int{1, 1}, [2]int{1, 0}, [2]int{0, 1})
	f.options.Note("sed -i replaces %d rows of %s by %d, at row %d", change[0], old.name, change[1], at)
	f.put(old.fileName, slices.Concat(old.rows[:at], f.newRows(at, change[1]), old.rows[at+change[0]:]), true)
}

// put gives a name a new file, or overwrites its file in place.
func (f *Folder) put(name fileName, rows []row, isRenamed bool) *file {
	next := &file{fileName: name, ends: map[string]int{}}
	if old := f.fileAt(name.name); old != nil {
		f.retire(old, true)
		next.isInPlace = !isRenamed
	} else if next.isReturned = slices.ContainsFunc(f.files, func(old *file) bool { return old.name == name.name }); next.isReturned {
		f.noteCause(name)
	}

	if f.files = append(f.files, next); len(rows) > 0 || f.random.IntN(3) > 0 {
		f.extend(next, rows)
	}

	path := f.path(next)
	if isRenamed {
		path = filepath.Join(f.dir, ".unfinished")
	}

	f.must(os.WriteFile(path, nil, 0o644))
	f.write(next, path, !isRenamed)
	if isRenamed {
		f.must(os.Rename(path, f.path(next)))
	}

	return next
}

// extend plans more text for a file.
func (f *Folder) extend(file *file, rows []row) {
	before := len(file.text)
	if before == 0 && f.Format == "csv" {
		file.text = []byte("lot,sku," + f.column + "\n")
	}

	for _, row := range rows {
		file.text = append(file.text, row.line...)
		file.rows, file.ends[row.payload] = append(file.rows, row), len(file.text)
	}

	if !file.isPacked() {
		file.stored = file.text
		return
	}

	// Without compression, the first 4 KiB of two such files can be the same too.
	stored := bytes.NewBuffer(file.stored)
	packer, err := gzip.NewWriterLevel(stored, pick(f, gzip.NoCompression, gzip.BestSpeed))
	f.must(err)
	_, err = packer.Write(file.text[before:])
	f.must(errors.Join(err, packer.Close()))
	file.stored = stored.Bytes()
}

// write appends the planned bytes, or some of them.
func (f *Folder) write(file *file, path string, mayPause bool) {
	end := len(file.stored)
	if mayPause && f.random.IntN(3) == 0 && (!f.options.WholeLines || !file.isPacked()) {
		end = pick(f, file.written, min(max(len(f.zeros), file.written), end), file.written+f.random.IntN(end-file.written+1))
		if f.options.WholeLines || f.random.IntN(3) == 0 {
			end = max(bytes.LastIndexByte(file.stored[:end], '\n')+1, file.written)
		}
	}

	out, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	f.must(err)
	_, err = out.Write(file.stored[file.written:end])
	f.must(errors.Join(err, out.Close()))

	file.written, file.isSettled, file.inode = end, false, f.stat(path).Ino
	first := slices.IndexFunc(file.rows, func(r row) bool { return r.payload != "" })
	file.wasEmpty = file.wasEmpty || first < 0 || len(file.writtenText()) < file.ends[file.rows[first].payload]
	if line := file.unfinishedLine(); line != "" {
		file.pauses = append(file.pauses, row{line, f.payloadOf(line)})
	}

	f.options.Note("%s has %d of %d bytes with %d rows, and the inode %d", file.name, end, len(file.stored), len(file.rows), file.inode)
}

func (f *Folder) remove(old *file) {
	f.options.Note("%s is deleted", old.name)
	f.retire(old, len(old.rows) == 0) // no commit says that a file without rows was finished
	f.must(os.Remove(f.path(old)))
}

// retire ends a file. It first waits for the clock of the file system, whose ticks may be longer than a whole history.
func (f *Folder) retire(old *file, isCause bool) {
	changed := f.stat(f.path(old)).Ctim
	for now := changed; now.Nano() <= changed.Nano(); now = f.stat(f.dir).Ctim {
		f.must(os.Chmod(f.dir, 0o755))
	}

	if old.isGone = true; isCause {
		f.noteCause(old.fileName)
	}

	if line := old.unfinishedLine(); line != "" && old.ends[f.payloadOf(line)] == 0 {
		old.rest, old.ends[f.payloadOf(line)] = []row{{line, f.payloadOf(line)}}, len(old.writtenText())
	}
}

func (f *file) writtenText() []byte {
	if !f.isPacked() {
		return f.stored[:f.written]
	}

	unpacker, err := gzip.NewReader(bytes.NewReader(f.stored[:f.written]))
	if err != nil {
		return nil
	}

	text, _ := io.ReadAll(unpacker) // it may be cut off
	return text
}

func (f *file) unfinishedLine() string {
	if f.written == len(f.stored) {
		return ""
	}

	text := f.writtenText()
	return string(text[bytes.LastIndexByte(text, '\n')+1:])
}

func (f *Folder) noteCause(name fileName) {
	for _, judge := range f.judges {
		judge.account(name.name).hasCause = true
	}
}

func (f *Folder) stat(path string) (info unix.Stat_t) {
	f.must(unix.Stat(path, &info))
	return info
}

func (f *Folder) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}
