//go:build servers

package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestSavedFilesFillATableLikeTheCleanOne(t *testing.T) {
	t.Parallel()
	admin := harness.Postgres(t).NewDatabase(t)
	writer := harness.PostgresRole(t, admin, harness.PostgresWriter)
	if !strings.Contains(writer, "?") {
		writer += "?application_name=saved"
	}

	for i, file := range savedFiles() {
		t.Run(file.name+" "+file.way, func(t *testing.T) {
			table := fmt.Sprintf("t%d", i)
			harness.PostgresExec(t, admin, "CREATE TABLE "+table+" (id bigint, name text, amount numeric(12,2), day date)")
			if _, isRead := copySaved(t, file, writer+"&columns=auto&table="+table); !isRead {
				return
			}

			if got := harness.PostgresValue[string](t, admin, "SELECT string_agg(t::text, ' ' ORDER BY id) FROM "+table+" t"); got != cleanTable {
				t.Error(got)
			}
		})
	}
}

func TestAThousandsPointFitsOnlyColumnsOfText(t *testing.T) {
	t.Parallel()
	database := harness.Postgres(t).NewDatabase(t)
	harness.PostgresExec(t, database, "CREATE TABLE numbers (n numeric, price text); CREATE TABLE texts (n text, price text)")
	in := writeInput(t, t.TempDir(), "in.csv", "n;price\n1.250;3,50\n")
	if !strings.Contains(database, "?") {
		database += "?application_name=saved"
	}

	for table, want := range map[string]string{"numbers": "", "texts": "1.250 text", "created": "1.250 text"} {
		r := mqbctl(t, "", "copy", "--create", "--data-dir", t.TempDir(), in, database+"&columns=auto&table="+table)
		got := harness.PostgresValue[string](t, database, "SELECT coalesce(max(n || ' ' || pg_typeof(n)), '') FROM "+table)
		if got != want || strings.Contains(r.err, "may separate thousands") != (want == "") {
			t.Errorf("%s has %q: %+v", table, got, r)
		}
	}
}
