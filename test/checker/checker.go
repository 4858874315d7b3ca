// Package checker checks the output for missing and repeated records. It uses only the standard
// library and no code of the product, so that both cannot have the same bug.
package checker

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Report is the result of checking a directory of parts with JSON lines.
type Report struct {
	Parts   int
	Records int64
	// Missing counts the ids of 1..n that are absent, Doubled those that occur more than once.
	Missing, Doubled int64
	// Examples describes a few of the errors.
	Examples []string
	// Disorder counts records whose id is not higher than the previous one of their partition.
	Disorder int64
}

// OK reports whether every id occurs exactly once and in order.
func (r Report) OK() bool { return r.Missing == 0 && r.Doubled == 0 && r.Disorder == 0 }

func (r Report) String() string {
	s := fmt.Sprintf("%d parts, %d records: %d missing, %d doubled, %d out of order", r.Parts, r.Records, r.Missing, r.Doubled, r.Disorder)
	if len(r.Examples) > 0 {
		s += " (" + strings.Join(r.Examples, ", ") + ")"
	}

	return s
}

// Parts reads the files part-*.bin in dir, in the order of their names. It expects the ids 1..n
// in the field "id" of the lines.
func Parts(dir string, n int64) (Report, error) {
	var r Report
	files, err := filepath.Glob(filepath.Join(dir, "part-*.bin"))
	if err != nil {
		return r, err
	}

	seen := make([]uint8, n+1)
	last := map[string]int64{} // by partition, which is the file name without the range
	for _, f := range files {
		r.Parts++
		partition := strings.TrimSuffix(filepath.Base(f), ".bin")
		if len(partition) > 42 {
			partition = partition[:len(partition)-42]
		}

		if err := r.readPart(f, seen, partition, last); err != nil {
			return r, err
		}
	}

	r.count(seen)
	return r, nil
}

// IDs checks the ids that were read from an output. It expects 1..n in any order.
func IDs(ids []int, n int) (Report, error) {
	r := Report{Records: int64(len(ids))}
	seen := make([]uint8, n+1)
	for _, id := range ids {
		if id < 1 || id > n {
			return r, fmt.Errorf("id %d is not in 1..%d", id, n)
		}

		if seen[id] < 255 {
			seen[id]++
		}
	}

	r.count(seen)
	return r, nil
}

// count adds the ids that were not seen exactly once.
func (r *Report) count(seen []uint8) {
	for id := 1; id < len(seen); id++ {
		switch {
		case seen[id] == 0:
			r.Missing++
			r.addExample("id %d missing", id)
		case seen[id] > 1:
			r.Doubled++
			r.addExample("id %d %d times", id, seen[id])
		}
	}
}

func (r *Report) readPart(path string, seen []uint8, partition string, last map[string]int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	in := bufio.NewScanner(f)
	in.Buffer(make([]byte, 1<<20), 16<<20)
	for line := 1; in.Scan(); line++ {
		var row struct{ ID json.RawMessage }
		if err := json.Unmarshal(in.Bytes(), &row); err != nil {
			return fmt.Errorf("%s:%d: invalid JSON: %w", path, line, err)
		}

		id, err := strconv.ParseInt(strings.Trim(string(row.ID), `"`), 10, 64)
		if err != nil || id < 1 || id >= int64(len(seen)) {
			return fmt.Errorf("%s:%d: id %s is not in 1..%d", path, line, row.ID, len(seen)-1)
		}

		if seen[id] < 255 {
			seen[id]++
		}

		if id <= last[partition] {
			r.Disorder++
			r.addExample("id %d after %d in %s", id, last[partition], partition)
		}

		last[partition] = id
		r.Records++
	}

	return in.Err()
}

func (r *Report) addExample(format string, args ...any) {
	if len(r.Examples) < 5 {
		r.Examples = append(r.Examples, fmt.Sprintf(format, args...))
	}
}
