package count_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/demo/count"
)

func writePart(t *testing.T, path string, ids ...any) {
	t.Helper()
	var text []byte
	for _, id := range ids {
		text = fmt.Appendf(text, "{\"id\":\"%v\",\"amount\":\"1.00\"}\n", id)
	}

	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestCounterFindsWhatIsLostOrDoubled(t *testing.T) {
	for name, c := range map[string]struct {
		odd, even []any
		want      count.Result
		fails     bool
	}{
		"all once":         {odd: []any{1, 3, 5}, even: []any{2, 4, 6}, want: count.Result{Records: 6}},
		"a gap":            {odd: []any{1, 5}, even: []any{2, 4, 6}, want: count.Result{Records: 5, Lost: 1}},
		"an early end":     {odd: []any{1, 3, 5}, want: count.Result{Records: 3, Lost: 3}},
		"one for another":  {odd: []any{1, 3, 5}, even: []any{2, 4, 5}, want: count.Result{Records: 6, Lost: 1, Doubled: 1}},
		"a damaged record": {odd: []any{"x"}, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			writePart(t, filepath.Join(dir, "part-a"), c.odd...)
			writePart(t, filepath.Join(dir, "part-b"), c.even...)
			writePart(t, filepath.Join(dir, ".spool-c"), 1)

			counter := count.New(dir, 2)
			if err := counter.Update(); (err != nil) != c.fails {
				t.Fatalf("Update returned %v", err)
			}

			if got := counter.Result(3); !c.fails && got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

func TestPrunedPartsStayCounted(t *testing.T) {
	dir := t.TempDir()
	counter := count.New(dir, 1)
	for id := 1; id <= 5; id++ {
		writePart(t, filepath.Join(dir, fmt.Sprint("part-", id)), id)
		if err := counter.Update(); err != nil {
			t.Fatal(err)
		}

		if err := counter.Prune(2); err != nil {
			t.Fatal(err)
		}
	}

	left, err := os.ReadDir(dir)
	if got := counter.Result(5); err != nil || got != (count.Result{Records: 5}) || len(left) != 2 || left[0].Name() != "part-4" {
		t.Errorf("got %+v, with the parts %v: %v", got, left, err)
	}
}
