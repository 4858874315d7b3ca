package main

import (
	"strings"
	"testing"
)

func TestCreateNamesItsTypesAndReadsBooleansWithCapitals(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	writeInput(t, dir, "in.csv", "paid,sent,word\nTrue,TRUE,True\nFalse,false,Maybe\n")

	database := "sqlite://" + dir + "/a.db"
	result := mqbctl(t, "", "copy", "--data-dir", t.TempDir(), "--create", dir+"/in.csv", database+"?mode=rwc&table=t")
	if want := `note: table "t": its columns are paid boolean, sent boolean, word text` + "\n"; !strings.Contains(strings.ToLower(result.err), want) || strings.Contains(result.out, "note") {
		t.Errorf("got %+v, want %s", result, want)
	}

	// A file keeps the text, as it always has.
	mustCopy(t, dir, dir+"/in.csv", dir+"/out.parquet")
	mustCopy(t, dir, dir+"/out.parquet", dir+"/file.csv")
	mustCopy(t, dir, database, dir+"/table.csv", "--query", "SELECT paid + 0 paid, sent + 0 sent, word FROM t")

	for name, want := range map[string]string{"file.csv": "True,TRUE,True\nFalse,false,Maybe\n", "table.csv": "1,1,True\n0,0,Maybe\n"} {
		if got := strings.ReplaceAll(contentOf(dir+"/"+name), "\r", ""); got != "paid,sent,word\n"+want {
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

func TestCreateChoosesTypesFromAllCells(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cells := "version,flag\n10.5,true\n10,false\n9.25,true\n11.0.1,maybe\n"
	writeInput(t, dir, "in.csv", cells)

	table := "sqlite://" + dir + "/a.db?mode=rwc&table=t"
	mustCopy(t, dir, dir+"/in.csv", table, "--create", "--resume", "--limit", "3")
	mustCopy(t, dir, dir+"/in.csv", table, "--create", "--resume")
	mustCopy(t, dir, "sqlite://"+dir+"/a.db", dir+"/out.csv", "--query", "SELECT * FROM t")

	if got := strings.ReplaceAll(contentOf(dir+"/out.csv"), "\r", ""); got != cells {
		t.Errorf("got %q, want %q", got, cells)
	}
}
