//go:build servers

package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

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
