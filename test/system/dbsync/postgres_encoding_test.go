//go:build servers

package dbsync

import (
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestPostgresTextThatIsNotUTF8IsExplained(t *testing.T) {
	t.Parallel()
	target := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, target, "CREATE DATABASE "+path.Base(target)+"_ascii ENCODING SQL_ASCII LOCALE 'C' TEMPLATE template0")
	p := newPair(t, target+"_ascii", target)
	p.inSource(`CREATE TABLE notes (id int PRIMARY KEY, v text); INSERT INTO notes VALUES (1, E'caf\351')`)

	wantErrorWith(t, p.tryDrain(), "notes", "SQL_ASCII", "convert those values")
	p.inSource("UPDATE notes SET v = 'café'")
	p.drain()
	p.inSource("INSERT INTO notes VALUES (2, 'thé')")
	p.catchUp("notes")

	p.inSource(`INSERT INTO notes VALUES (3, E'caf\351')`, "UPDATE notes SET v = 'café'")
	wantErrorWith(t, p.tryDrain(), "notes has text in column v", "SQL_ASCII", "--all")
	err := p.with(func(s *replica.Sync) error {
		if problems, err := s.Check(t.Context()); !strings.Contains(fmt.Sprint(problems), "SQL_ASCII") {
			t.Errorf("the check found %v, %v", problems, err)
		}

		return s.Recopy(t.Context(), nil)
	})
	if err != nil {
		t.Fatal(err)
	}

	p.catchUp("notes")
}
