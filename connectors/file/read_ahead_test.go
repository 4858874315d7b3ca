package file

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// readToEnd returns everything that a reader reads: each record with its number and the position
// after it, and bad records with their place.
func readToEnd(t testing.TB, r *rig, rd *records.Reader) (out []string, last error) {
	t.Helper()
	for {
		r.bad = nil
		b, err := rd.Read(t.Context())
		if err != nil {
			return out, err
		}

		type item struct {
			ordinal int64
			text    string
		}
		var got []item
		for i := range b.Len() {
			at := b.PositionAfter(i)
			if i == b.Len()-1 {
				at = b.Positions.After(b.Msg(i)) // End may be further, after blank lines
			}

			where, _, _ := strings.Cut(string(at.Token), `,"file"`)
			got = append(got, item{b.Msg(i).Ordinal, fmt.Sprintf("%d %q %s", b.Msg(i).Ordinal, b.Payload(i), where)})
		}

		if r.stop {
			r.bad = nil // the next Read returns it as an error
		}

		for _, bad := range r.bad {
			got = append(got, item{bad.Ordinal, fmt.Sprintf("%d refused %s: %v: %q", bad.Ordinal, bad.Place, bad.Err, bad.Payload)})
		}

		slices.SortStableFunc(got, func(a, b item) int { return int(a.ordinal - b.ordinal) })
		if b.Read != len(got) || b.Dropped != len(r.bad) {
			t.Fatalf("read %d, dropped %d, got %d with %d bad", b.Read, b.Dropped, len(got), len(r.bad))
		}

		for _, g := range got {
			out = append(out, g.text)
		}

		b.Release()
	}
}

// fragments make files that are mostly regular, and sometimes very irregular.
var fragments = map[string][]string{
	"csv":    {"1,2\n", "a,b\r\n", "\"x\n,\"\"y\",z\n", "\n", "\r\n", "1\n", "1,2,3\n", "a\"b,c\n", "\"a\"b,c\n", "\"", "\n", "\"open,\n", strings.Repeat("long", 30) + ",\n", "ä,\xff\n", "\r"},
	"json":   {"{}\n", "{\"a\":1}\r\n", "\n", "x\n", "[1,\n", "\"" + strings.Repeat("long", 30) + "\"\n", "1", "\n"},
	"raw":    {"a\n", "\n", "bb\r\n", strings.Repeat("long", 30) + "\n", "tail"},
	"normal": {"{\"message_id\":\"1\",\"payload\":\"p\"}\n", "{}\n", "\n", strings.Repeat("long", 30) + "\n", "x\n", "x"},
}

// Reading ahead gives the same records, numbers, positions, bad records and errors as reading one
// record after another.
//
//tier:soak many_seeds
func TestReadAheadIsTheSameAsReadingInOrder(t *testing.T) {
	t.Parallel()
	t.Run("few seeds", func(t *testing.T) { compareReadAhead(t, 60) })
	t.Run("many seeds", func(t *testing.T) { compareReadAhead(t, 600) })
}

func compareReadAhead(t *testing.T, seeds uint64) {
	path := filepath.Join(t.TempDir(), "in")
	formats := slices.Sorted(maps.Keys(fragments))
	for seed := range seeds {
		rng := rand.New(rand.NewPCG(seed, 1))
		format := formats[rng.IntN(len(formats))]
		// Mostly regular, with a few kinds of trouble.
		all := fragments[format]
		words := slices.Concat(all[:2], all[:2], all[:2])
		for range rng.IntN(4) {
			words = append(words, all[2+rng.IntN(len(all)-2)])
		}

		var in strings.Builder
		if format == "csv" {
			in.WriteString("a,b\n")
		}

		for range rng.IntN(400) {
			in.WriteString(words[rng.IntN(len(words))])
		}

		if err := os.WriteFile(path, []byte(in.String()), 0o644); err != nil {
			t.Fatal(err)
		}

		mismatch := []string{"warn", "fail"}[rng.IntN(2)]
		stop, end := rng.IntN(4) == 0, rng.IntN(2) == 0
		read := func(worth int64, c compress.Codec) ([]string, error) {
			r := &rig{TB: t, path: path, stop: stop, cfg: Config{Path: path, Format: format, Compression: string(c), CSV: CSVConfig{Header: true, OnMismatch: mismatch}}}
			r.spec = route.Spec{BatchSize: 1 + rng.IntN(20), MaxRecordBytes: 64, ExitOnEmpty: end}
			rd := r.mustOpen(message.Position{})
			defer rd.Close()
			r.src.MinReadAhead = worth
			return readToEnd(t, r, rd)
		}
		want, wantErr := read(1<<40, compress.None)
		compare := func(c compress.Codec) {
			t.Helper()
			got, gotErr := read(1, c)
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, %s %q:\nahead    %q\nin order %q", seed, format, in.String(), got, want)
			}

			if fmt.Sprint(gotErr) != fmt.Sprint(wantErr) {
				t.Fatalf("seed %d, %s %q: ahead %v, in order %v", seed, format, in.String(), gotErr, wantErr)
			}
		}
		compare(compress.None)
		// The same in two compressed members.
		c, cut := codecs[rng.IntN(len(codecs))], rng.IntN(in.Len()+1)
		if err := os.WriteFile(path, pack(t, c, in.String()[:cut], in.String()[cut:]), 0o644); err != nil {
			t.Fatal(err)
		}

		compare(c)
	}
}
