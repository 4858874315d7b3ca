package main

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"
)

func TestARoundedColumnIsNamedOnceForAllFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, name := range []string{"a.jsonl", "b.jsonl"} {
		writeInput(t, dir, name, strings.Repeat(`{"share":0.33333333333333333333,"price":0.5}`+"\n", 2))
	}

	path := filepath.Join(dir, "out.db")
	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	if _, err := db.ExecContext(t.Context(), "CREATE TABLE t (share real, price real)"); err != nil {
		t.Fatal(err)
	}

	s, r := copyFiles(t, dir, filepath.Join(dir, "*.jsonl"), "sqlite://"+path+"?table=t&columns=auto")
	if r.code != 0 || s.Records != 4 || strings.Count(r.err, "are rounded") != 1 || !strings.Contains(r.err, "share") {
		t.Errorf("%+v %+v", s, r)
	}
}
