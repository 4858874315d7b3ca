package synccmd

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/replica"
	"github.com/mqbridge/mqb/internal/replica/state"
)

// writeAudits writes what --verify-every has found, or nothing if no table was audited.
func writeAudits(w io.Writer, tables []replica.TableStatus) {
	var rows [][]string
	var isAudited bool
	for _, table := range tables {
		if table.Audit != nil {
			isAudited = true
			rows = append(rows, append([]string{table.Name.String()}, auditCells(table.Audit)...))
		} else if table.IsFollowed() {
			rows = append(rows, []string{table.Name.String(), "", "", ""})
		}
	}

	if isAudited {
		fmt.Fprintln(w)
		cli.WriteTable(w, "TABLE\tROWS\tEQUAL\tAUDITED", rows)
	}

	for _, table := range tables {
		if table.Audit != nil && table.Audit.Difference != "" {
			fmt.Fprintf(cli.SafeWriter{Writer: w}, "\nthe target differs from the source in %s (%s)\n", table.Name, table.Audit.Fix)
		}
	}
}

func auditCells(audit *state.AuditResult) []string {
	var rows, equal string
	if audit.Rows >= 0 {
		rows = strconv.FormatInt(audit.Rows, 10)
	}

	if !audit.EqualAt.IsZero() {
		equal = cli.FormatAge(audit.EqualAt, time.Now()) + " ago"
	}

	result := cmp.Or(audit.Problem, audit.Difference, "equal")
	if audit.Problem != "" && audit.Difference != "" {
		result += "; before: " + audit.Difference
	}

	return []string{rows, equal, cli.FormatAge(audit.TriedAt, time.Now()) + " ago: " + result}
}
