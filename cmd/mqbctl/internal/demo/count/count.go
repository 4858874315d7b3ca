// Package count checks the output of the demo. It shares no code with mqb, and knows only that each
// line of a file part-* has an id, and that the input has each id from 1 up once.
package count

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// maxID bounds the memory that a damaged id can take.
const maxID = 1 << 28

// Result is what a Counter has found.
type Result struct {
	// Records counts all lines of the output.
	Records int64
	// Lost counts the expected ids that no line has, and Doubled the lines whose id was there already.
	Lost, Doubled int64
}

// Counter reads the parts in a directory as they appear. The input has several files that take turns:
// file 0 has id 1, file 1 has id 2, and so on.
type Counter struct {
	dir     string
	isRead  map[string]bool
	files   []fileCount
	doubled int64
}

// fileCount has the rows of one input file that were found.
type fileCount struct {
	seen     []uint64 // a bit for each row
	distinct int64
	end      int64    // the number of rows up to the last one found
	parts    []string // oldest first
}

// New returns a Counter for the output of this many input files.
func New(dir string, files int) *Counter {
	return &Counter{dir: dir, isRead: map[string]bool{}, files: make([]fileCount, files)}
}

// Update reads the parts that it hasn't read yet.
func (c *Counter) Update() error {
	entries, err := os.ReadDir(c.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	for _, entry := range entries {
		if name := entry.Name(); strings.HasPrefix(name, "part-") && !c.isRead[name] {
			if err := c.readPart(name); err != nil {
				return fmt.Errorf("count %s: %w", name, err)
			}
		}
	}

	return nil
}

func (c *Counter) readPart(name string) error {
	text, err := os.ReadFile(filepath.Join(c.dir, name)) // limited by the input of the demo
	if err != nil {
		return err
	}

	var file *fileCount
	for line := range bytes.Lines(text) {
		rest, hasID := bytes.CutPrefix(line, []byte(`{"id":"`))
		digits, _, _ := bytes.Cut(rest, []byte(`"`))
		id, err := strconv.ParseInt(string(digits), 10, 64)
		if !hasID || err != nil || id < 1 || id > maxID || !bytes.HasSuffix(line, []byte("}\n")) {
			return fmt.Errorf("this line is not a record of the input: %.80q", line)
		}

		files := int64(len(c.files))
		if file = &c.files[(id-1)%files]; !file.add((id - 1) / files) {
			c.doubled++
		}
	}

	if c.isRead[name] = true; file != nil {
		file.parts = append(file.parts, name)
	}

	return nil
}

func (f *fileCount) add(row int64) (isNew bool) {
	word, bit := int(row/64), uint64(1)<<(row%64)
	for len(f.seen) <= word {
		f.seen = append(f.seen, 0)
	}

	if f.seen[word]&bit != 0 {
		return false
	}

	f.seen[word] |= bit
	f.distinct++
	f.end = max(f.end, row+1)
	return true
}

// Rows returns how many different rows of an input file were found.
func (c *Counter) Rows(file int) int64 { return c.files[file].distinct }

// Result expects the first rows of each input file, and all rows before one that was found.
func (c *Counter) Result(rows int64) Result {
	result := Result{Records: c.doubled, Doubled: c.doubled}
	for _, file := range c.files {
		result.Records += file.distinct
		result.Lost += max(rows, file.end) - file.distinct
	}

	return result
}

// Prune deletes the parts that were read, except for the newest few of each input file. Those must
// stay, because a new owner looks for the last part of its predecessor.
func (c *Counter) Prune(keep int) error {
	for i := range c.files {
		for file := &c.files[i]; len(file.parts) > keep; file.parts = file.parts[1:] {
			if err := os.Remove(filepath.Join(c.dir, file.parts[0])); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}

			delete(c.isRead, file.parts[0])
		}
	}

	return nil
}
