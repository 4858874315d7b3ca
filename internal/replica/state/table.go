package state

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/db"
)

// Table is a table of the target that the sync owns.
type Table struct {
	Name db.Name `json:"name"`
	// Live is the version that the published table has. It is nil until the first copy is published.
	Live *db.Table `json:"live,omitempty"`
	// Base is an earlier version, if Live may be newer than the next change in the log.
	Base *db.Table `json:"base,omitempty"`
	// Stale says why the published table can't follow the log. All others then wait for its new copy.
	Stale string `json:"stale,omitempty"`
	// IsSuccessor means that it is new, but that readers know it under another name. All others wait for it too.
	IsSuccessor bool `json:"successor,omitempty"`
	// NeedsCopy means that a copy has to begin, even if there is one.
	NeedsCopy bool `json:"needs_copy,omitempty"`
	// IsGone means that the source no longer has the table. The target keeps it.
	IsGone bool `json:"gone,omitempty"`
	// HasLeftover means that its staging table is no longer needed, but still there.
	HasLeftover bool `json:"leftover,omitempty"`
	// Unlogged says which of its changes the log lacks.
	Unlogged *db.Problem `json:"unlogged,omitempty"`
	// Cascades can change the published table without changes in the log.
	Cascades []db.Cascade `json:"cascades,omitempty"`
	// After a cascade has outdated a copy, the others may have to wait for the next one, and it may need one snapshot.
	HoldsOthers bool `json:"holds_others,omitempty"`
	IsReadWhole bool `json:"read_whole,omitempty"`
	TargetFacts

	Copy *Copy `json:"-"` // an item of its own
}

// TargetFacts says how a published table differs from its version.
type TargetFacts struct {
	// IsCreated means that the sync is known to have created it, and so may rebuild it.
	IsCreated bool `json:"created,omitempty"`
	// Kept has the columns that the source has dropped, and ObsoleteIndexes the indexes.
	Kept            []string `json:"kept,omitempty"`
	ObsoleteIndexes []string `json:"obsolete_indexes,omitempty"`
	// IsRekeyed means that it may have an earlier key, and IsUnsure that it may have other columns. Both end with its next copy.
	IsRekeyed bool `json:"rekeyed,omitempty"`
	IsUnsure  bool `json:"unsure,omitempty"`
}

// Copy describes a staging table.
type Copy struct {
	Table *db.Table `json:"table"`
	// Base is an earlier version, if Table may be newer than the next change in the log.
	Base *db.Table `json:"base,omitempty"`
	// View belongs to the first snapshot.
	View   db.View    `json:"view"`
	Ranges []db.Range `json:"ranges"`
	// Cascades are those in View. If there are some, and the rows are of different moments, none is later than LastView.
	Cascades []db.Cascade `json:"cascades,omitempty"`
	LastView db.View      `json:"last_view,omitempty"`
	// Estimate is the expected number of rows.
	Estimate int64 `json:"estimate,omitempty"`
	// IsLoaded means that it has all ranges and its key.
	IsLoaded bool `json:"loaded,omitempty"`

	Done map[int]int64 `json:"-"` // the rows of each range that is loaded
}

func (t *Table) IsNamedBy(patterns []string) bool {
	return t.Live != nil && !t.IsGone && matchesAny(patterns, t.Live.Name)
}

// IsOnlyClaimed reports whether the sync has written nothing for the table.
func (t *Table) IsOnlyClaimed() bool { return t.Live == nil && t.NeedsCopy }

func (t *Table) IsPending() bool { return t.NeedsCopy || t.Copy != nil && !t.Copy.IsLoaded }

func (t *Table) IsFollowed() bool { return t.Live != nil && t.Stale == "" && !t.IsGone }
func (t *Table) IsLoaded() bool   { return t.Copy != nil && t.Copy.IsLoaded }

// IsSettled reports whether the source still has the table, and no copy of it is due or under way.
func (t *Table) IsSettled() bool { return !t.IsGone && !t.NeedsCopy && t.Copy == nil }

func (t *Table) AuditItem() string { return auditPrefix + t.Hash() }

func (t *Table) StagingName() db.Name {
	return db.Name{Schema: t.Name.Schema, Table: db.OwnPrefix + "copy_" + t.Hash()}
}

func (t *Table) Staged(version *db.Table) db.Staged {
	return db.Staged{Placement: db.Placement{From: version, Name: t.Name}, Staging: t.StagingName()}
}

// Hash is the part of the names of items and staging tables that stands for the table.
func (t *Table) Hash() string {
	sum := xxh3.HashString128(t.Name.Schema + "\x00" + t.Name.Table)
	return fmt.Sprintf("%016x%08x", sum.Hi, uint32(sum.Lo))
}

func (t *Table) RangeItem(number int) string {
	return rangePrefix + t.Hash() + "/" + strconv.Itoa(number)
}

// Newest returns the version of its copy, else the published one, or nil.
func (t *Table) Newest() *db.Table {
	if t.Copy != nil {
		return t.Copy.Table
	}

	return t.Live
}

func matchesAny(patterns []string, name db.Name) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return db.Matches(pattern, name.Schema, name.Table) })
}

func (t *TargetFacts) NoteObsolete(changes *db.Difference) {
	for _, index := range changes.DroppedPlain {
		if name := index.TargetName(); t.IsCreated && !slices.Contains(t.ObsoleteIndexes, name) {
			t.ObsoleteIndexes = append(t.ObsoleteIndexes, name)
		}
	}
}

func HasCopy(table *Table) bool { return table.Copy != nil }
func IsStale(table *Table) bool { return table.Stale != "" }

// IsAwaited reports whether all other tables wait for the copy of this one.
func IsAwaited(table *Table) bool {
	return IsStale(table) || table.IsSuccessor || table.HoldsOthers
}
