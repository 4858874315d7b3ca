//go:build servers

package mysql_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/test/harness"
)

// In LOAD DATA LOCAL, the server asks the client for a file.
func TestAServerGetsNoLocalFile(t *testing.T) {
	t.Parallel()
	server := harness.MariaDB(t)
	conn := connect(t, server.URL(server.NewDatabase(t)), mysql.Options{})
	harness.MariaDBExec(t, conn, "CREATE TABLE t (line text)")
	if added, warnings, err := mysql.LoadData(t.Context(), conn, []byte("a\nb\n"), "INTO TABLE t"); added != 2 || warnings != 0 || err != nil {
		t.Fatalf("%d rows, %d warnings, %v", added, warnings, err)
	}

	path := filepath.Join(t.TempDir(), "private")
	if err := os.WriteFile(path, []byte("private\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	_, err := conn.ExecContext(t.Context(), "LOAD DATA LOCAL INFILE '"+path+"' INTO TABLE t")
	if err == nil || !strings.Contains(err.Error(), "not registered") {
		t.Errorf("a request for a file: %v", err)
	}
}
