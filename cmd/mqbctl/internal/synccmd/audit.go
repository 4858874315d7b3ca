package synccmd

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/replica"
)

// writeAudits writes what --verify-every has found, or nothing if no table was audited.
func writeAudits(w io.Writer, tables []replica.TableStatus) {
	var rows [][]string
	var isAudited, differs bool
	for _, table := range tables {
		if table.Audit != nil {
			isAudited, differs = true, differs || table.Audit.Difference != ""
			rows = append(rows, append([]string{table.Name.String()}, auditCells(table.Audit)...))
		} else if table.IsFollowed() {
			rows = append(rows, []string{table.Name.String(), "", "", ""})
		}
	}

	if isAudited {
		fmt.Fprintln(w)
		cli.WriteTable(w, "TABLE\tROWS\tEQUAL\tAUDITED", rows)
	}

	if differs {
		fmt.Fprintln(w, "\nthe target differs from the source (mqbctl verify lists the rows, and --repair fixes them)")
	}
}

func auditCells(audit *replica.AuditResult) []string {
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
