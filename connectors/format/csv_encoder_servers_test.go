//go:build servers

package format

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// randomText returns text that is difficult for both csv and JSON.
func randomText(r *rand.Rand) string {
	pieces := []string{"a", "bc", ",", `"`, "\n", "\r\n", "\r", "'", `\`, "ä", "€", "😀", " ", "\t", ";", "\u0000", "\u2028", "x,y", `""`, "{}", "1.5"}
	var s strings.Builder
	for range r.IntN(7) {
		s.WriteString(pieces[r.IntN(len(pieces))])
	}

	return s.String()
}

// Python's csv reader reads our files correctly.
func TestPythonReadsTheSameCSV(t *testing.T) {
	t.Parallel()
	const rows = 20_000
	r := rand.New(rand.NewPCG(1, 2))
	for name, x := range map[string]struct {
		cfg  CSVConfig
		args string
	}{
		"comma":     {CSVConfig{Header: true}, "delimiter=','"},
		"semicolon": {CSVConfig{Header: true, Separator: ";", Quote: "'"}, `delimiter=';', quotechar="'"`},
	} {
		t.Run(name, func(t *testing.T) {
			e := csvEnc(t, x.cfg)
			names := []string{"id", "text", "more, text", `a "quoted" name`, "last"}
			var out []byte
			var want []map[string]string
			for i := range rows {
				row := map[string]string{"id": fmt.Sprint(i)}
				obj := []byte(fmt.Sprintf(`{"id":%d`, i))
				order := []int{1, 2, 3, 4}
				if i > 0 {
					r.Shuffle(len(order), func(a, b int) { order[a], order[b] = order[b], order[a] })
				}

				for _, c := range order {
					v := randomText(r)
					row[names[c]] = v
					if i > 0 && r.IntN(10) == 0 {
						row[names[c]] = ""
						continue
					}

					k, _ := json.Marshal(names[c])
					b, _ := json.Marshal(v)
					obj = append(append(append(append(obj, ','), k...), ':'), b...)
				}

				var err error
				out, err = e.appendRecord(out, append(obj, '}'))
				must(t, err)
				want = append(want, row)
			}

			path := filepath.Join(t.TempDir(), "out.csv")
			must(t, os.WriteFile(path, out, 0o644))
			cmd := exec.Command("python3", "-c", `
import csv, json, sys
rows = list(csv.DictReader(open(sys.argv[1], newline='', encoding='utf-8'), strict=True, `+x.args+`))
print(json.dumps(rows))`, path)
			cmd.Stderr = os.Stderr
			b, err := cmd.Output()
			must(t, err)
			var got []map[string]string
			must(t, json.Unmarshal(b, &got))
			if len(got) != rows {
				t.Fatalf("%d rows, want %d", len(got), rows)
			}

			for i := range got {
				for _, n := range names {
					if got[i][n] != want[i][n] {
						t.Fatalf("row %d, %q: %q, want %q", i, n, got[i][n], want[i][n])
					}
				}
			}
		})
	}
}
