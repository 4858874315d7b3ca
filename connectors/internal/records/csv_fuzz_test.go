package records

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// record is what a reader made of one record of the file.
type record struct {
	ordinal int64
	payload string // or why the record was refused
}

// FuzzCSVIsTheSameHoweverItIsRead reads any bytes as csv, once in one run and once in small blocks
// and batches with a new reader after each batch. It compares records, numbers, bad records and the
// final position.
func FuzzCSVIsTheSameHoweverItIsRead(f *testing.F) {
	for _, s := range []string{
		"a,b\n1,2\n3,4\n", "a\n\"1\n\n2\"\n\n3", "a,b\n1,\"open\n2,3\n", "a\n1\"2\n3\n", "a\n\"1\"x\n3\n", "\xef\xbb\xbfa\r\n1\r\n",
		"a\n" + strings.Repeat("long", 20) + "\nb\n", "a\n\"" + strings.Repeat("q\n", 30) + "\"\nb\n", "a,b\n,\n\"\",\"\n", "a\n\"\"\"\r\n\"",
		"a,b\r1,\"x\ry\"\r\r,\r2,3\n4,5\r\n6", "a,b\r\r\n1,2\r\r\n", " \n,\na, b,\n1, 2,\n , \n3,4,5", "a;b\n1;2\n;\n3;4\n",
	} {
		for _, block := range []uint8{3, 16} {
			f.Add([]byte(s), block, true)
			f.Add([]byte(s), block, false)
		}
	}

	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, in []byte, block uint8, end bool) {
		readTwice(t, dir, fileconfig.Config{Format: "csv", CSV: fileconfig.CSVConfig{Header: true, OnMismatch: "fail"}}, in, block, end)
		readTwice(t, dir, fileconfig.Config{Format: "csv", Delimiter: "|~", CSV: fileconfig.CSVConfig{Header: true}}, bytes.ReplaceAll(in, []byte("\n"), []byte("|~")), block, end)
	})
}

// FuzzTextIsTheSameHoweverItIsRead does the same with text whose encoding, JSON values or separator
// must be detected.
func FuzzTextIsTheSameHoweverItIsRead(f *testing.F) {
	configs := []fileconfig.Config{
		{Format: "auto"}, {Format: "strict_json"}, {Format: "auto", Encoding: "utf-16le"}, {Format: "raw", Encoding: "shift_jis"}, {Format: "normal", Encoding: "utf-8"},
		{Format: "csv", CSV: fileconfig.CSVConfig{Header: true, Separator: "auto"}}, {Format: "csv", CSV: fileconfig.CSVConfig{Columns: []string{"a", "b"}}},
		{Format: "csv", CSV: fileconfig.CSVConfig{Header: true, EmptyAsNull: true, TrimSpaces: "always"}},
		{Format: "csv", CSV: fileconfig.CSVConfig{Columns: []string{"a"}, EmptyAsNull: true, SkipRows: new(1)}},
		{Format: "csv", CSV: fileconfig.CSVConfig{Header: true, Escape: "backslash"}},
	}
	for _, s := range []string{
		"[{\"a\":1},\n{\"a\":2 3},{}]", "{\n\"a\":1}\n{\"a\":2}", "{\"a\":1,\n{\"a\":2}\n", "[\n1,2\n,\"x\ny\"]\n[3]", "[", "{\"a\n", "{\n\"a\":1}\xff\xff", "1\nx",
		"\xff\xfea\x00\n\x00\x00\xd8b\x00\n\x00", "\xfe\xff\x00a\x00\n\x00", "\xef\xbb\xbf[{}]", "\x8a\xbf\n\xff\n",
		"a,b\n\"5\\\" x\",\"\\\\\"\n1,\"\\\"\"\n2,3\n",
		"sep=;\r\na;b\n1;2\n", "a;b\n1;2,5\n", "a|b\n", "SEP=", "\n\na\tb\n\n1\t2", "a,b\r\n , \"\" \r\n\r\n,\r\n",
	} {
		for i := range configs {
			f.Add([]byte(s), uint8(3), true, uint8(i))
			f.Add([]byte(s), uint8(16), false, uint8(i))
		}
	}

	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, in []byte, block uint8, end bool, config uint8) {
		readTwice(t, dir, configs[int(config)%len(configs)], in, block, end)
	})
}

// readTwice compares one run with many short runs.
func readTwice(t *testing.T, dir string, cfg fileconfig.Config, in []byte, block uint8, end bool) {
	t.Helper()
	path := filepath.Join(dir, fmt.Sprintf("%x", time.Now().UnixNano()))
	defer os.Remove(path)
	must(t, os.WriteFile(path, in, 0o644))
	read := func(batch, block int, reopen bool) (out []record, at message.Position, last error) {
		r := &rig{TB: t, path: path, cfg: cfg, budget: message.NewBudget(64 << 20)}
		r.cfg.Path = path
		r.spec = route.Spec{BatchSize: batch, MaxRecordBytes: 32, ExitOnEmpty: end}
		var rd *Reader
		for {
			if rd == nil {
				rd = r.mustOpen(at)
				if c, ok := rd.records.(*csvRecords); ok {
					c.buffer = make([]byte, block)
				}
			}

			r.bad = nil
			b, err := rd.Read(t.Context())
			if err != nil {
				rd.Close()
				return out, at, err
			}

			var got []record
			for i := range b.Len() {
				got = append(got, record{b.Msg(i).Ordinal, string(b.Payload(i))})
			}

			for _, bad := range r.bad {
				got = append(got, record{bad.Ordinal, bad.Place + " " + bad.Err.Error()})
			}

			slices.SortFunc(got, func(a, b record) int { return int(a.ordinal - b.ordinal) })
			if b.Read != len(got)+b.Filtered {
				t.Fatalf("%q: read %d, got %d", in, b.Read, len(got))
			}

			out, at = append(out, got...), b.End
			b.Release()
			if reopen {
				rd.Close()
				rd = nil
			}
		}
	}
	one, endOne, errOne := read(1000, disk.BlockBytes, false)
	many, endMany, errMany := read(1+int(block%3), 1+int(block), true)
	if !slices.Equal(one, many) {
		t.Fatalf("%q:\nin one go %+v\nin pieces %+v", in, one, many)
	}

	for i, r := range one {
		if i > 0 && r.ordinal <= one[i-1].ordinal { // empty rows have numbers too
			t.Fatalf("%q: record %d has the number %d", in, i, r.ordinal)
		}
	}

	if endOne.Sort != endMany.Sort || errors.Is(errOne, connectors.ErrEndOfInput) != errors.Is(errMany, connectors.ErrEndOfInput) {
		t.Fatalf("%q: ends at %q (%v) or %q (%v)", in, endOne.Sort, errOne, endMany.Sort, errMany)
	}
}
