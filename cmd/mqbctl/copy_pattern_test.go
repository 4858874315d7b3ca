package main

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
)

//tier:all
func TestAPatternResumesAnywhereInTheOrderOfItsNames(t *testing.T) {
	t.Parallel()
	in, want, rows := t.TempDir(), "id,month\n", 0
	for month := range 12 {
		text := "month,id\n"
		for range rand.N(4) + 2*(month%2) {
			text, want, rows = text+fmt.Sprintf("%d,%d\n", month, rows), want+fmt.Sprintf("%d,%d\n", rows, month), rows+1
		}

		writeInput(t, in, fmt.Sprintf("%02d.csv", month), text)
	}

	for _, name := range []string{"year.csv", "year.jsonl", "year.parquet"} {
		dir, limit := t.TempDir(), fmt.Sprint(1+rand.N(rows))
		out := filepath.Join(dir, name)
		t.Log(name, "resumes after", limit)
		mustCopy(t, dir, in+"/*.csv", out, "--resume", "--limit", limit)
		mustCopy(t, dir, in+"/*.csv", out, "--resume")
		mustCopy(t, dir, out, dir+"/back.csv?csv.columns=id,month")
		wantAsCSV(t, dir+"/back.csv", want)
	}
}

func TestAPatternDoesNotResumePastAChangedFile(t *testing.T) {
	t.Parallel()
	for _, changed := range []string{"0.csv", "1.csv", "2.csv", "3.csv"} {
		dir := t.TempDir()
		writeInput(t, dir, "1.csv", "a\n1\n")
		writeInput(t, dir, "3.csv", "a\n3\n")
		mustCopy(t, dir, dir+"/*.csv", dir+"/all.jsonl", "--resume")

		writeInput(t, dir, changed, "a\n1\n2\n")
		wantCopyFails(t, dir, "3.csv", dir+"/*.csv", dir+"/all.jsonl", "--resume")
	}
}

func TestFilesWithOtherColumnsLoseNoValue(t *testing.T) {
	t.Parallel()
	in, dir := t.TempDir(), t.TempDir()
	writeInput(t, in, "1.csv", "id,size\n1,5\n")
	writeInput(t, in, "2.csv", "size;id;note\nXL;2;new\n")

	if r := mustCopy(t, dir, in+"/*.csv", dir+"/all.parquet"); !strings.Contains(r.err, "2.csv has other columns") {
		t.Errorf("%+v", r)
	}

	wantAsCSV(t, dir+"/all.parquet", "id,size,note\n1,5,\n2,XL,new\n")
	wantCopyFails(t, dir, `2.csv:2: field "note" has no column`, in+"/*.csv", dir+"/all.csv")
}

func TestSimilarNamesStayApartInFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := writeInput(t, dir, "in.csv", "a,a,a_2,A,a b,a_x20b\n1,2,3,4,5,6\n")
	for _, name := range []string{"/out.avro", "/out.parquet"} {
		mustCopy(t, dir, in, dir+name)
		wantAsCSV(t, dir+name, "a,a_3,a_2,A,a b,a_x20b\n1,2,3,4,5,6\n")
	}

	wantCopyFails(t, dir, `both become the column "a.b"`, writeInput(t, dir, "in.jsonl", `{"a.b":1,"a":{"b":2}}`+"\n"), dir+"/out.csv")
}

func TestAPatternReadsEachRotatedLogOnce(t *testing.T) {
	t.Parallel()
	dir, names := t.TempDir(), "a.log\na.log.1\na.log.2\nb.log\n"
	for name := range strings.Lines(names) {
		writeInput(t, dir, strings.TrimSpace(name), name)
	}

	if mustCopy(t, dir, dir+"/*.log*", dir+"/all.txt"); contentOf(dir+"/all.txt") != names {
		t.Error(contentOf(dir + "/all.txt"))
	}
}
