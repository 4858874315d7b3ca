package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

func mustCopy(t *testing.T, dir string, args ...string) result {
	t.Helper()
	_, r := copyFiles(t, dir, args...)
	if r.code != 0 {
		t.Fatalf("%q: %+v", args, r)
	}

	return r
}

func wantCopyFails(t *testing.T, dir, want string, args ...string) {
	t.Helper()
	if _, r := copyFiles(t, dir, args...); r.code == 0 || !strings.Contains(r.err, want) {
		t.Errorf("%q: want %q: %+v", args, want, r)
	}
}

func contentOf(path string) string {
	text, _ := os.ReadFile(path)
	return string(text)
}

// wantAsCSV compares the records of a file of any format.
func wantAsCSV(t *testing.T, path, want string) {
	t.Helper()
	if !strings.HasSuffix(path, ".csv") {
		dir := t.TempDir()
		mustCopy(t, dir, path, filepath.Join(dir, "as.csv"))
		path = filepath.Join(dir, "as.csv")
	}

	if got := contentOf(path); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func wantEntries(t *testing.T, dir, want string) {
	t.Helper()
	entries, _ := os.ReadDir(dir)
	if got := strings.Join(lists.Map(entries, os.DirEntry.Name), " "); got != want {
		t.Errorf("got the files %s, want %s", got, want)
	}
}

//tier:all
func TestOverwriteReplacesOnlyWithACompleteFile(t *testing.T) {
	t.Parallel()
	for name, empty := range map[string]string{"out.csv": "b\n", "out.jsonl.gz": "", "out.parquet": "", "out.avro": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, database := t.TempDir(), "sqlite://"+writeFile(t, "empty.db", "")
			out := writeInput(t, dir, name, "of another program")
			if err := os.Chmod(out, 0o640); err != nil {
				t.Fatal(err)
			}

			mustCopy(t, dir, database+"?mode=ro|filter?true", out, "--overwrite", "--query", "SELECT 'a+b&c=%20|drop?' AS a; -- done")
			wantCopyFails(t, dir, name+" is unchanged", writeFile(t, "bad.csv", "a\n1\n\"open"), out, "--overwrite")
			wantAsCSV(t, out, "a\na+b&c=%20|drop?\n")

			mustCopy(t, dir, database, out, "--overwrite", "--query", "SELECT 1 AS b WHERE false")
			wantAsCSV(t, out, empty)
			wantEntries(t, dir, "."+name+".mqb.json "+name)
			if info, err := os.Stat(out); err != nil || info.Mode() != 0o640 || info.Size() == 0 {
				t.Error(info, err)
			}
		})
	}
}

func TestOverwriteExcludesASecondCopyAndCleansUpAfterAKilledOne(t *testing.T) {
	t.Parallel()
	dir, in := t.TempDir(), writeFile(t, "in.csv", "a\n2\n")
	out := writeInput(t, dir, "out.csv", "old\n")
	first := ctlProcess(t, "copy", writeFile(t, "first.csv", "a\n1\n"), out, "--overwrite", "--wait", "1h", "--data-dir", filepath.Join(dir, "state"))
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}

	eventually(t, "the first copy writes", func() bool { return contentOf(filepath.Join(dir, ".out.csv.mqb.new", "out.csv")) != "" })
	wantCopyFails(t, dir, "another copy or route is writing it", in, out, "--overwrite")
	_, _ = first.Process.Kill(), first.Wait()
	wantAsCSV(t, out, "old\n")

	mustCopy(t, dir, in, out, "--overwrite")
	wantAsCSV(t, out, "a\n2\n")
	wantEntries(t, dir, ".out.csv.mqb.json out.csv state")
	wantEntries(t, filepath.Join(dir, "state"), "")
	wantCopyFails(t, dir, "copy --overwrite", in, out)
}

func TestOverwriteAndQueryRefuseWhatTheyCannotDo(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in, out, link := writeInput(t, dir, "in.csv", "a\n1\n"), writeInput(t, dir, "out.csv", "old\n"), filepath.Join(dir, "link.csv")
	if err := os.Symlink(out, link); err != nil {
		t.Fatal(err)
	}

	database := "sqlite://" + writeInput(t, dir, "a.db", "")
	for want, args := range map[string][]string{
		"load_mode=replace":             {in, database + "?table=t", "--overwrite"},
		"one local file":                {in, dir + "/parts/", "--overwrite"},
		"excludes --resume":             {in, out, "--overwrite", "--append"},
		"needs --drain":                 {in, out, "--overwrite", "--drain=false"},
		"would not deliver":             {in + "?delete=true", out, "--overwrite"},
		"discards an unfinished file":   {database + "?table=jobs", out, "--overwrite", "--drain"},
		"it is a link":                  {in, link, "--overwrite"},
		"are the same file":             {link, out, "--overwrite"},
		"SRC and DST are the same file": {database, dir + "/a.db", "--overwrite", "--query", "SELECT 1"},
		"and the output are the same":   {dir + "/*in*.csv", out, "--overwrite"},
		"has no files":                  {dir + "/none*.csv", out, "--overwrite"},
		"the columns are unknown":       {in, dir + "/out.parquet", "--overwrite", "--filter", "false"},
		"use copy --query":              {database, out},
		"--query needs a SRC":           {in, out, "--query", "SELECT 1"},
		"--query is empty":              {database, out, "--query", ""},
		"has no effect with a query":    {database + "?cursor_column=id", out, "--query", "SELECT 1"},
		"has several statements":        {database, out, "--query", "SELECT 1; SELECT 2"},
		"is not a SELECT":               {database, out, "--query", "DROP TABLE t"},
		"would write with INTO":         {database, out, "--query", "SELECT 1 INTO t"},
		"would lock the file":           {database, database + "?table=t&columns=auto&auto_create_table=true", "--query", "SELECT 1 AS a"},
	} {
		wantCopyFails(t, dir, want, args...)
	}

	wantAsCSV(t, out, "old\n")
}
