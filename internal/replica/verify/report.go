package verify

import (
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/failure/remedy"
)

// Report is the result of Run.
type Report struct {
	Sync   SyncState     `json:"sync"`
	Tables []TableReport `json:"tables"`
}

// SyncState says whether the sync kept up while rows were compared again.
type SyncState string

const (
	// SyncNone means that the target has no sync, or a finished one.
	SyncNone SyncState = "none"
	// SyncCurrent means that the sync has passed each moment that Run waited for. Equal tables need no waiting.
	SyncCurrent SyncState = "current"
	// SyncStopped means that its position didn't move. A difference may be a change that it hasn't applied yet.
	SyncStopped SyncState = "stopped"
	// SyncBehind is the same for a position that moved too slowly.
	SyncBehind SyncState = "behind"
)

// TableReport is the result for one table.
type TableReport struct {
	// Name is that in the target.
	Name db.Name `json:"name"`
	// From is the table of the source.
	From *db.Table `json:"-"`
	// Problem says why the rows were not compared, such as "the target has no column total".
	Problem string `json:"problem,omitempty"`
	// Rows counts those of the source.
	Rows int64 `json:"rows"`

	// Changed, Missing and Extra count the rows that differed before any repair.
	Changed int64 `json:"changed"`
	Missing int64 `json:"missing"`
	Extra   int64 `json:"extra"`
	// HasMore means that so many rows differ that the search ended early.
	HasMore bool `json:"more,omitempty"`
	// Differences has the first Options.Listed of them.
	Differences []Difference `json:"differences,omitempty"`
	// Busy counts the rows that changed too often to be compared.
	Busy int64 `json:"busy"`

	Repaired int64 `json:"repaired"`
	// Refusal says why some rows were not repaired.
	Refusal string `json:"not_repaired_because,omitempty"`
}

// Kind says how a row of the target differs.
type Kind string

// The kinds. A table without a key has no changed rows, only missing and extra ones.
const (
	KindChanged Kind = "changed"
	KindMissing Kind = "missing"
	KindExtra   Kind = "extra"
)

// Difference is a row that differs.
type Difference struct {
	Kind Kind `json:"kind"`
	// Key is a text such as `id=7, region="eu"`, with long values cut. Without a key, it has all columns.
	Key string `json:"key"`
	// Rows is more than 1 if several equal rows are missing or extra.
	Rows int64 `json:"rows"`
	// Columns are those that differ in a changed row.
	Columns []string `json:"columns,omitempty"`
}

// Found counts the rows that differed before any repair.
func (t TableReport) Found() int64 { return t.Changed + t.Missing + t.Extra }

// Differences describes the repair of some tables.
func Differences(tables ...TableReport) (rows remedy.Differences) {
	for _, table := range tables {
		rows.Tables = append(rows.Tables, table.From.Name.String())
		rows.Wrong, rows.Extra = rows.Wrong+remedy.Count(table.Changed+table.Missing), rows.Extra+remedy.Count(table.Extra)
	}

	if slices.ContainsFunc(tables, func(table TableReport) bool { return table.HasMore }) {
		rows.Wrong = remedy.Unknown
	}

	return rows
}

// Advise returns the remedy for tables that differ. Only a sync can copy a table again.
func Advise(sync remedy.Sync, hasSync bool, tables ...TableReport) string {
	var advice []string
	var repairable []TableReport
	for _, table := range tables {
		if table.HasMore && hasSync {
			advice = append(advice, "too many rows of "+table.Name.String()+" differ: "+adviseRecopy(sync, table.From))
		} else {
			repairable = append(repairable, table)
		}
	}

	if len(repairable) > 0 {
		advice = append(advice, remedy.SyncRowsDiffer(sync, Differences(repairable...)))
	}

	return strings.Join(advice, "; ")
}

func adviseRecopy(sync remedy.Sync, table *db.Table) string {
	return remedy.SyncTableDamaged(sync, remedy.Tables{Names: []string{table.Name.String()}, Rows: table.Rows})
}

// IsClean reports whether the table was compared, and is equal now except for its busy rows.
func (t TableReport) IsClean() bool { return t.Problem == "" && !t.HasMore && t.Repaired == t.Found() }

// IsClean reports whether all tables are equal now. Busy rows are fine only while a sync keeps up with them.
func (r Report) IsClean() bool {
	return !slices.ContainsFunc(r.Tables, func(table TableReport) bool {
		return !table.IsClean() || table.Busy > 0 && r.Sync != SyncCurrent
	})
}
