//go:build servers

package postgrescdc_test

import (
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	dial "github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/test/harness"
)

func TestTextThatIsNotUTF8IsExplained(t *testing.T) {
	t.Parallel()
	url := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, url, "CREATE DATABASE "+path.Base(url)+"_ascii ENCODING SQL_ASCII LOCALE 'C' TEMPLATE template0")
	db := &database{url: url + "_ascii", slot: "ascii", readerURL: harness.PostgresRole(t, url+"_ascii", harness.PostgresChangeReader)}
	db.exec(t, `CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (1, E'caf\351'); CREATE PUBLICATION p FOR TABLE t`)
	defer db.dropSlot(t)

	route := &repeatedRoute{db: db, keys: ", consume: capture_all"}
	if warnings, err := db.newSource(t, route.keys).(connectors.Warner).Warnings(t.Context()); !strings.Contains(fmt.Sprint(warnings), "SQL_ASCII") {
		t.Errorf("got the warnings %q, %v", warnings, err)
	}

	expectRefusal := func(place string) {
		t.Helper()
		_, err := route.run(t)
		for _, want := range []string{place, "SQL_ASCII", "convert those values"} {
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	}

	expectRefusal("copy public.t")
	_, conversion, _ := strings.Cut(dial.EncodingRemedy, " with ")
	db.exec(t, "UPDATE t SET v = "+strings.Replace(conversion, "COLUMN", "v", 1))
	if got := route.mustRun(t); got != `read {"id":1,"v":"café"}` {
		t.Error(got)
	}

	db.exec(t, `INSERT INTO t VALUES (2, E'caf\351')`)
	expectRefusal("t has text in column v")
}
