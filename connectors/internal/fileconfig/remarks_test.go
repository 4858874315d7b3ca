package fileconfig

import (
	"testing"

	"github.com/mqbridge/mqb/route"
)

func TestCSVWithoutFormatIsRemarked(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		path, format string
		remarks      int
	}{
		{"orders.csv", "normal", 1},
		{"in/*.CSV.gz", "normal", 1},
		{"orders.tsv", "normal", 1},
		{"orders.csv", "csv", 0},
		{"orders.csv", "raw", 0},
		{"orders.jsonl", "normal", 0},
	} {
		config := &Config{Path: c.path, Format: c.format}
		for _, side := range []route.Side{route.Input, route.Output} {
			if got := config.Remarks(side); len(got) != c.remarks {
				t.Errorf("%s as %s: %q", c.path, c.format, got)
			}
		}
	}
}
