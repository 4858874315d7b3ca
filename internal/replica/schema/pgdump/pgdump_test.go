package pgdump

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const commentHeader = "\n--\n-- TOC entry 9 (class 0 OID 0)\n-- Dependencies: 7 3\n-- Name: TABLE t; Type: COMMENT; Schema: public; Owner: app\n--\n\n"

func FuzzQuotedTextNeverEndsAnEntry(f *testing.F) {
	for _, text := range []string{"", "it's", `a"b\`, "$$ $1", ";\n" + commentHeader, ";\nSET default_tablespace = x;\n\\connect other\n"} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		_, _ = parse(text)

		statements := []string{
			`CREATE TABLE "` + strings.ReplaceAll(text, `"`, `""`) + `" ()`,
			"SELECT '" + strings.ReplaceAll(text, "'", "''") + "', $1",
			"DO $_$" + strings.ReplaceAll(text, "_", "") + "$_$",
		}
		entries, err := parse("\\restrict key\n\nSET transaction_timeout = 0;\nSET default_tablespace = fast;\n" +
			"-- TOC entry 7 (class 1259 OID 16400)\n-- Name: t; Type: TABLE; Schema: public; Owner: app\n\n" + strings.Join(statements, ";\n") +
			";\nSET default_tablespace = '';\n" + commentHeader + "COMMENT ON TABLE t IS 'x';\n\\unrestrict key\n")
		if err != nil || len(entries) != 2 {
			t.Fatalf("got %d entries and the error %v", len(entries), err)
		}

		table, comment := entries[0], entries[1]
		if !slices.Equal(table.Statements, statements) || table.OID != 16400 || !slices.Equal(table.Settings, []string{"default_tablespace = fast"}) {
			t.Errorf("the table is %+v", table)
		}

		if !slices.Equal(comment.Needs, entries[:1]) || len(comment.Statements) != 1 || comment.Settings != nil {
			t.Errorf("the comment is %+v", comment)
		}
	})
}

func TestArgumentsKeepTLSAndHaveNoSecret(t *testing.T) {
	address, err := Login{URL: "postgres://ann:se%40cret?@a:1,b:2/shop?password=secret&sslmode=verify-full&sslrootcert=a+b&work_mem=1MB"}.address()
	if err != nil || strings.Contains(address, "cret") || !strings.HasPrefix(address, "postgresql://ann@a:1,b:2/shop?") || !strings.HasSuffix(address, "&sslmode=verify-full&sslrootcert=a%2Bb") {
		t.Errorf("got %s and the error %v", address, err)
	}
}

func TestFindTakesTheVersionNearestToTheTarget(t *testing.T) {
	var dirs []string
	for _, version := range []string{"14.2", "18beta1", "15.1", "16.4 (Debian)"} {
		dirs = append(dirs, t.TempDir())
		for _, name := range []string{"pg_dump", "pg_restore"} {
			if err := os.WriteFile(filepath.Join(dirs[len(dirs)-1], name), []byte("#!/bin/sh\necho '"+name+" (PostgreSQL) "+version+"'"), 0o700); err != nil {
				t.Fatal(err)
			}
		}
	}

	for _, test := range []struct{ source, target, want int }{{15, 15, 15}, {15, 17, 16}, {15, 18, 18}, {17, 17, 18}, {13, 13, 14}} {
		if program, err := findIn(t.Context(), dirs, test.source, test.target); program.major != test.want {
			t.Errorf("%+v: got version %d and the error %v", test, program.major, err)
		}
	}

	for want, dirs := range map[string][]string{"not installed": {t.TempDir()}, "has version 14": dirs[:1]} {
		if _, err := findIn(t.Context(), dirs, 15, 18); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want one with %q", err, want)
		}
	}
}
