package sqlite_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/internal/security/access"
)

func TestURLs(t *testing.T) {
	t.Chdir(t.TempDir())
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}

	for url, want := range map[string]string{
		"sqlite:///var/a.db":          "/var/a.db",
		"sqlite:///var/a%20b.db":      "/var/a b.db",
		"sqlite://a.db?mode=rwc":      filepath.Join(dir, "a.db"),
		"sqlite://sub/a.db":           filepath.Join(dir, "sub/a.db"),
		"sqlite://":                   "",
		"sqlite:///dir/":              "",
		"sqlite:a.db":                 "",
		"sqlite://:memory:":           "",
		"sqlite://a.db?mode=memory":   "",
		"sqlite://a.db?mode=x":        "",
		"sqlite://a.db?_pragma=x(1)":  "",
		"sqlite://a.db?vfs=something": "",
		"mysql://h/db":                "",
	} {
		c, err := sqlite.Parse(url, sqlite.Options{})
		if want == "" && err == nil || want != "" && (err != nil || c.Path() != want) {
			t.Errorf("%s: %v, %v", url, c, err)
		}
	}
}

// A misspelt path must not leave an empty database behind.
func TestOnlyModeRWCCreatesTheFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "a.db")
	for _, mode := range []string{"", "?mode=rw", "?mode=rwc", "?mode=ro"} {
		c, err := sqlite.Parse("sqlite://"+path+mode, sqlite.Options{LockTimeout: time.Second})
		if err != nil {
			t.Fatal(err)
		}

		db, err := c.Pool()
		if err != nil {
			t.Fatal(err)
		}

		_, err = db.ExecContext(t.Context(), "CREATE TABLE t (a)")
		_ = db.Close()
		switch code := sqlite.Code(err); mode {
		case "?mode=rwc":
			if err != nil {
				t.Errorf("%s: %v", mode, err)
			}
		case "?mode=ro":
			if err == nil || code == lib.SQLITE_CANTOPEN {
				t.Errorf("%s: %v", mode, err)
			}
		default:
			if code != lib.SQLITE_CANTOPEN {
				t.Errorf("%q: %v", mode, err)
			}
		}
	}
}

func TestFilesOutsideTheRootsAreNotOpened(t *testing.T) {
	t.Parallel()
	rules, err := access.New(access.Options{FileRoots: []string{t.TempDir()}})
	if err != nil {
		t.Fatal(err)
	}

	c, err := sqlite.Parse("sqlite:///etc/a.db", sqlite.Options{Access: rules})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := c.Pool(); !access.IsDenied(err) || !strings.Contains(err.Error(), "/etc/a.db") {
		t.Errorf("%v", err)
	}
}

// Hazard: the SQL of a route creates a file outside the roots.
func TestStatementsReachNoOtherFile(t *testing.T) {
	t.Parallel()
	root, outside := t.TempDir(), t.TempDir()
	rules, err := access.New(access.Options{FileRoots: []string{root}})
	if err != nil {
		t.Fatal(err)
	}

	db, err := sqlite.File(filepath.Join(root, "a.db"), sqlite.Options{Access: rules}).Pool()
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	if _, err := db.ExecContext(t.Context(), "CREATE TABLE t (a)"); err != nil {
		t.Fatal(err)
	}

	for _, statement := range []string{"VACUUM INTO 'DIR/a'", "ATTACH 'DIR/b' AS b", "ATTACH 'DIR' || '/c' AS c", "PRAGMA Temp_Store_Directory = 'DIR'"} {
		if _, err := db.ExecContext(t.Context(), strings.ReplaceAll(statement, "DIR", outside)); sqlite.Code(err) != lib.SQLITE_AUTH {
			t.Errorf("%s: %v", statement, err)
		}
	}

	if created, err := os.ReadDir(outside); err != nil || len(created) > 0 {
		t.Errorf("created %v: %v", created, err)
	}
}
