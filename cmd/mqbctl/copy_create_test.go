package main

import (
	"strings"
	"testing"
)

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
