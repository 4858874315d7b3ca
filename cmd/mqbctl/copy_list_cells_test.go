package main

import (
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

//tier:all
func TestAListForATextColumnIsNotADecimalComma(t *testing.T) {
	t.Parallel()
	insert := "insert_query=" + url.PathEscape("INSERT INTO t (tags, weight) VALUES (${payload:Tags}, ${payload:weight})")
	for _, c := range []struct {
		tagsType, row string
		isLoaded      bool
	}{
		{"text", `"38,40",2`, true},
		{"real", `"38,40",2`, false},
		{"text", `"38,05",2`, false},
		{"text", `"38,40","2,50"`, false},
	} {
		for _, keys := range []string{"table=t&columns=auto", insert} {
			dir := t.TempDir()
			in, out := writeInput(t, dir, "in.csv", "Tags,weight\n7,1.250\n"+c.row+"\n"), filepath.Join(dir, "out.db")
			harness.SQLiteExec(t, out, "CREATE TABLE t (tags "+c.tagsType+", weight real)")

			_, r := copyFiles(t, dir, in, "sqlite://"+out+"?"+keys)
			isLoaded := harness.SQLiteValue[int](t, out, "SELECT count(*) FROM t WHERE weight = 1.25") == 1
			if isLoaded != c.isLoaded || strings.Contains(r.err, "may separate thousands") == c.isLoaded {
				t.Errorf("%+v with %s: loaded is %t: %+v", c, keys, isLoaded, r)
			}
		}
	}
}
