//go:build servers

package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/synccmd"
	"github.com/mqbridge/mqb/test/harness"
)

func TestVerifyPrintsTheKeysAndRepairs(t *testing.T) {
	t.Parallel()
	source, target := harness.Postgres(t).NewDatabase(t), harness.Postgres(t).NewDatabase(t)
	const items = "CREATE TABLE items (name text PRIMARY KEY, \"n\x1b[2J\" int);"
	harness.PostgresExec(t, source, items+`INSERT INTO items VALUES ('a', 1), ('b', 2), (repeat('y', 200), 3), (repeat('z', 200), 4);
		CREATE TABLE lost (id int); CREATE TABLE narrow (id int, total int)`)
	harness.PostgresExec(t, target, items+"INSERT INTO items VALUES ('a', 0), ('c', 2); CREATE TABLE narrow (id int)")

	want := `public.items: 1 changed, 3 missing, 1 extra
  changed  name="a" (n?[2J)
  missing  name="b"
  extra    name="c"
  missing  name="` + strings.Repeat("y", 79) + `…
  and 1 more
public.lost: not compared: the target has no such table
public.narrow: not compared: the target has no column total
compared 4 rows in 1 table: 5 differences
`
	if r := mqbctl(t, "", "verify", source, target, "--limit", "4"); r.code != 1 || r.out != want || !strings.Contains(r.err, "--repair") {
		t.Errorf("got %+v, want\n%s", r, want)
	}

	r := mqbctl(t, "", "verify", source, target, "--tables", "items", "--repair", "-o", "json")
	var printed synccmd.VerifyResult
	if err := json.Unmarshal([]byte(r.out), &printed); err != nil || r.code != 0 || !printed.IsClean || printed.Tables[0].Repaired != 5 {
		t.Errorf("the repair returned %+v: %v", r, err)
	}

	if r := mqbctl(t, "", "verify", source, target, "--tables", "items"); r.code != 0 || r.out != "compared 4 rows in 1 table: 0 differences\n" {
		t.Errorf("after the repair, got %+v", r)
	}
}
