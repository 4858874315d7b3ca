//go:build servers

package recipes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func appendToLog(t *testing.T, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY|os.O_CREATE, 0o600)
	fleettest.Must(t, err)
	_, err = f.WriteString(text)
	fleettest.Must(t, errors.Join(err, f.Close()))
}

func TestNginxLogIntoParquet(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "access.log")
	r := loadRecipe(t, "nginx-log", "/var/log/nginx/access.log", log, "age: 1m", "age: 50ms")

	sent := 0
	serve := func(requests, day int) {
		var lines strings.Builder
		for range requests {
			sent++
			fmt.Fprintf(&lines, `10.0.0.1 - - [%d/Oct/2026:01:00:00 +0200] "GET /%d HTTP/1.1" 200 %d "-" "a \x22bot\x22"`+"\n", day, sent, sent)
		}

		appendToLog(t, log, lines.String())
	}

	// The log grows until the kill, and is rotated while mqb is down.
	serve(1000, 10)
	r.killWhen(r.start("--follow"), func() error {
		serve(100, 10)
		if parts, _ := filepath.Glob(r.dir + "/requests/day=2026-10-09/*.parquet"); len(parts) < 2 {
			return errors.New("too few parts")
		}

		return nil
	})
	serve(100, 11)
	fleettest.Must(t, os.Rename(log, log+".1"))
	serve(100, 11)
	appendToLog(t, log, `10.0.0.2 - - [11/Oct/2026:01:00:00 +0200] "\x16\x03\x01\x00" 400 - "-" "-"`+"\n")
	r.run()

	url := harness.Postgres(t).NewDatabase(t)
	if out, err := r.mqbctl("copy", "requests/**/*.parquet", url+"?table=requests", "--create"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	for query, want := range map[string]string{
		`SELECT (count(*), count(DISTINCT path), sum(bytes)) FROM requests WHERE user_agent = 'a "bot"'`: fmt.Sprintf("(%d,%d,%d)", sent, sent, sent*(sent+1)/2),
		`SELECT concat_ws('|', pg_typeof(time), time AT TIME ZONE 'UTC', pg_typeof(status), pg_typeof(bytes), request, day) FROM requests
			WHERE method IS NULL AND bytes IS NULL`: `timestamp with time zone|2026-10-10 23:00:00|integer|bigint|\x16\x03\x01\x00|2026-10-10`,
	} {
		fleettest.Must(t, postgresSays(t, url, query, want)())
	}
}
