package replica

import (
	"cmp"
	"regexp"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// workTable matches the tables that stand in for one of the user's for a while. Servers name them in their errors.
var workTable = regexp.MustCompile(db.OwnPrefix + `(copy_[0-9a-f]{24}|trial_[a-z2-7]+|rebuild_\w+|rebuilt|renamed|wanted|groups|spared)`)

// nameTable puts a table in place of its work tables, in an error about that one table.
func nameTable(err error, table db.Name) error {
	return fault.Reword(err, func(text string) string { return workTable.ReplaceAllLiteralString(text, table.Table) })
}

// nameTables is nameTable for an error about any table of the run.
func (r *run) nameTables(err error) error {
	if err == nil || r.state == nil {
		return err
	}

	names := map[string]string{}
	for _, table := range r.state.tables {
		names[table.stagingName().Table] = table.Name.Table
	}

	return fault.Reword(err, func(text string) string {
		return workTable.ReplaceAllStringFunc(text, func(own string) string { return cmp.Or(names[own], "(temporary table)") })
	})
}
