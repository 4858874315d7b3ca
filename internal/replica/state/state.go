// Package state holds what the target stores about a sync, and the term in which one owner may change it.
//
// # The fence
//
// The target keeps a term. Each run raises it, and each commit compares it in the same transaction. The run's
// epoch is stored beside it, so a lower epoch of the same route can't claim it.
//
//   - Sessions carry their term. A new run ends the sessions of earlier terms before and after its claim, which frees
//     the locks of a frozen owner.
//   - A session never connects again, and a new one first compares the term. That fences the statements that
//     MySQL can't roll back.
//   - Each attempt to create a slot has a new name. The source can't compare terms, so a run that wakes up late
//     can then only touch a slot that was given up.
package state

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// PlainFormat is the version of the items. A sync with filters or masks has RuledFormat, one with exclusions has
// ExcludingFormat, and one that masks with an email address or a constant has ReplacingFormat. So
// a release which would ignore them refuses it. A later one is refused.
const PlainFormat, RuledFormat, ExcludingFormat, ReplacingFormat = 1, 2, 3, 4

// The names of the items. A table's continue with the hash of its name, and a range also with its number.
const (
	OwnerItem   = "owner"
	ScopeItem   = "scope"
	RefusedItem = "refused"
	HeadItem    = "head"
	RequestItem = "request"
	WitnessItem = "witness"
	ChoicesItem = "choices"
	RulesItem   = "rules"
	UndoItem    = "undo"
	SwitchItem  = "switch"
	FenceItem   = "fence"
	TablePrefix = "table/"
	CopyPrefix  = "copy/"
	rangePrefix = "range/"
)

// Owner says who runs a sync.
type Owner struct {
	// ID is the same for all runs of one route, or of one command.
	ID string `json:"id"`
	// Epoch rises with each run of a route. Series changes when an operator resets it.
	Epoch  uint64 `json:"epoch,omitempty"`
	Series string `json:"series,omitempty"`
}

// Head is the item that each commit of changes writes.
type Head struct {
	Format int `json:"format"`
	// Route and Series are the ID and the series of the last owner that got to work.
	Route  string `json:"route"`
	Series string `json:"series,omitempty"`
	// Identity identifies the source.
	Identity string `json:"source"`
	// Server is its db.Site.Server at the last start.
	Server string `json:"server,omitempty"`
	Slot   string `json:"slot"`
	// FormerSlots were given up, but a frozen run may still create them.
	FormerSlots []string `json:"former_slots,omitempty"`
	// Position is where all published tables are. It is empty until the source keeps its log.
	Position db.Position `json:"position,omitempty"`
	// Evidence belongs to Position.
	Evidence db.Evidence `json:"evidence,omitempty"`
	// Gap is the error of the last run, if the source had lost changes.
	Gap string `json:"gap,omitempty"`
	// Rewind is the position of the staging tables, which is never later. It is empty if there are none.
	Rewind db.Position `json:"rewind,omitempty"`
	// Until is after the last snapshot. It is set when all staging tables are loaded.
	Until db.Position `json:"until,omitempty"`
	// GoneAt is after the drop of a stale table, until Position is there. That table lacks its last changes.
	GoneAt db.Position `json:"gone_at,omitempty"`
	// Request is the id of the last request that was taken.
	Request    string `json:"request,omitempty"`
	IsFinished bool   `json:"finished,omitempty"`
}

// Request asks the owner to copy tables again. Only operators write it.
type Request struct {
	ID       string   `json:"id"`
	Patterns []string `json:"patterns,omitempty"`
	// StartsOver means all tables, and a new start in the log.
	StartsOver bool `json:"starts_over,omitempty"`
}

// Refusal is a table that has come since the start, and has a problem.
type Refusal struct {
	Name    db.Name `json:"name"`
	Problem string  `json:"problem"`
	// IsBusy means that the problem ends by itself.
	IsBusy bool `json:"busy,omitempty"`
}

func (s *State) IsRefused(name db.Name) bool {
	return slices.ContainsFunc(s.Refused, func(table Refusal) bool { return table.Name == name })
}

// State is all that the target knows about a sync.
type State struct {
	Head
	Term    uint64
	Owner   Owner
	Scope   Scope
	Asked   Request
	witness Witness
	Choices db.Choices
	// Rules outlast the sync, since its tables do.
	Rules rules.Set
	// Undo has the db.Step.Undo of the final steps that may have run.
	Undo      []string
	Switching Switch
	// TargetFence is the ID of the fence that the target has, if the sync is the way back of a switch.
	TargetFence string
	// Refused has the new tables that can't be synced yet.
	Refused []Refusal
	Tables  map[db.Name]*Table
	// Audits has the results as they were loaded, by the name of their item.
	Audits map[string]*AuditResult
	// Unsaved has the items for the next commit.
	Unsaved map[string][]byte
}

// Load reads the items with some names, or all without names. Methods that save or remove only change Unsaved.
func Load(ctx context.Context, session db.Session, names ...string) (*State, error) {
	term, items, err := session.State(ctx, names...)
	if err != nil {
		return nil, err
	}

	s := &State{Term: term, Tables: map[db.Name]*Table{}, Audits: loadAudits(items), Unsaved: map[string][]byte{}}
	decode := func(name string, into any) {
		if data := items[name]; data != nil && err == nil {
			if err = json.Unmarshal(data, into); err != nil {
				err = fmt.Errorf("item %s in %s of the target is damaged: %w: %w", name, db.StateTable, err, checkpoint.ErrRegressed)
			}
		}
	}

	if decode(HeadItem, &s.Head); s.Format > ReplacingFormat {
		return nil, fmt.Errorf("a later version of mqb has written %s (upgrade this one): %w", db.StateTable, checkpoint.ErrForeign)
	}

	decode(OwnerItem, &s.Owner)
	decode(ScopeItem, &s.Scope)
	decode(RequestItem, &s.Asked)
	decode(WitnessItem, &s.witness)
	decode(ChoicesItem, &s.Choices)
	decode(RulesItem, &s.Rules)
	decode(UndoItem, &s.Undo)
	decode(SwitchItem, &s.Switching)
	decode(FenceItem, &s.TargetFence)
	decode(RefusedItem, &s.Refused)
	for name := range items {
		hash, isTable := strings.CutPrefix(name, TablePrefix)
		if !isTable {
			continue
		}

		table := &Table{}
		decode(name, table)
		decode(CopyPrefix+hash, &table.Copy)
		s.Tables[table.Name] = table
		if table.Copy != nil {
			table.Copy.Done = loadRanges(table, items)
		}
	}

	s.inheritExclusions()
	return s, err
}

func loadRanges(table *Table, items map[string][]byte) map[int]int64 {
	done := map[int]int64{}
	for number := range table.Copy.Ranges {
		if rows, err := strconv.ParseInt(string(items[table.RangeItem(number)]), 10, 64); err == nil {
			done[number] = rows
		}
	}

	return done
}

// Sorted returns the tables for which a condition holds, by name.
func (s *State) Sorted(keep func(*Table) bool) []*Table {
	tables := slices.DeleteFunc(slices.Collect(maps.Values(s.Tables)), func(table *Table) bool { return !keep(table) })
	slices.SortFunc(tables, func(a, b *Table) int { return a.Name.Compare(b.Name) })
	return tables
}

func (s *State) Has(condition func(*Table) bool) bool {
	for _, table := range s.Tables {
		if condition(table) {
			return true
		}
	}

	return false
}

func (s *State) SaveTable(table *Table) {
	s.Tables[table.Name] = table
	s.Unsaved[TablePrefix+table.Hash()] = Encode(table)
}

func (s *State) RemoveTable(table *Table) {
	delete(s.Tables, table.Name)
	s.Unsaved[TablePrefix+table.Hash()] = nil
	s.Unsaved[table.AuditItem()] = nil
}

func (s *State) SaveCopy(table *Table) { s.Unsaved[CopyPrefix+table.Hash()] = Encode(table.Copy) }

func (s *State) RemoveCopy(table *Table) {
	if table.Copy == nil {
		return
	}

	for number := range table.Copy.Done {
		s.Unsaved[table.RangeItem(number)] = nil
	}

	s.Unsaved[CopyPrefix+table.Hash()], table.Copy = nil, nil
}

// Encode returns the stored form of an item.
func Encode(item any) []byte {
	data, err := json.Marshal(item)
	if err != nil {
		panic(err) // cannot fail: only strings and numbers
	}

	return data
}

// auditPrefix begins the item that has the AuditResult of a table.
const auditPrefix = "audit/"

// AuditResult is what the audits of a table have found since its last copy or repair. It has no values of rows.
type AuditResult struct {
	// TriedAt is when the last audit ended, and EqualAt the last one that found all rows equal.
	TriedAt time.Time `json:"tried_at"`
	EqualAt time.Time `json:"equal_at,omitzero"`
	// Rows is the last count of the source's rows, or -1.
	Rows int64 `json:"rows"`
	// Difference says how the target differs, such as "1 different row". An audit that fails leaves it as it is.
	Difference string `json:"difference,omitempty"`
	// Fix is the remedy for the Difference.
	Fix string `json:"fix,omitempty"`
	// Problem says why the last audit proved neither equality nor a difference.
	Problem string `json:"problem,omitempty"`
	// Failures counts the audits since EqualAt.
	Failures int `json:"failures,omitempty"`
}

// loadAudits has nil for a damaged item, which the next audit replaces.
func loadAudits(items map[string][]byte) map[string]*AuditResult {
	results := map[string]*AuditResult{}
	for name, data := range items {
		if !strings.HasPrefix(name, auditPrefix) {
			continue
		}

		if results[name] = new(AuditResult); json.Unmarshal(data, results[name]) != nil {
			results[name] = nil
		}
	}

	return results
}

// removeAudits also finds a result that was stored just after its table was renamed.
func (s *State) removeAudits() {
	for name := range s.Audits {
		s.Unsaved[name] = nil
	}
}

// inheritExclusions makes rules of the patterns that an earlier release has stored in its scope.
func (s *State) inheritExclusions() {
	if patterns := s.Scope.Selection.ExcludedColumns; len(patterns) > 0 && s.Format < ExcludingFormat {
		s.Rules = s.Rules.Inheriting(patterns, slices.Collect(maps.Values(s.KnownVersions())), s.Position)
	}
}

// Witness is the item with the evidence for copied rows. A new start has another slot, which makes it void.
type Witness struct {
	Slot     string      `json:"slot"`
	Evidence db.Evidence `json:"evidence"`
}

func (s *State) Delivered() db.Delivered {
	delivered := db.Delivered{Position: s.Position, Evidence: s.Evidence}
	if s.witness.Slot == s.Slot {
		delivered.Copied = s.witness.Evidence
	}

	return delivered
}

// ReadPosition returns only Head.Position, which is much cheaper than all items.
func ReadPosition(ctx context.Context, session db.Session) (db.Position, error) {
	known, err := Load(ctx, session, HeadItem)
	if err != nil {
		return "", err
	}

	return known.Position, nil
}

func (s *State) FollowedByID() map[string]*Table {
	tables := map[string]*Table{}
	for _, table := range s.Tables {
		if table.IsFollowed() {
			tables[table.Live.ID] = table
		}
	}

	return tables
}

// KeepsKey reports whether a table follows the log, and no new copy is going to look at its key.
func (s *State) KeepsKey(table *Table) bool {
	if !table.IsFollowed() || table.NeedsCopy || table.Copy != nil || table.IsRekeyed || table.IsUnsure {
		return false
	}

	return s.Asked.ID == s.Request || !s.Asked.StartsOver && !matchesAny(s.Asked.Patterns, table.Live.Name)
}

func (s *State) FindOutdated(next rules.Set) []*Table {
	differs := func(version *db.Table) bool { return !next.Bind(version).Continues(s.Rules.Bind(version)) }
	return s.Sorted(func(table *Table) bool {
		return table.IsFollowed() && differs(table.Live) || table.Copy != nil && !table.NeedsCopy && differs(table.Copy.Table)
	})
}

// KnownVersions returns the oldest version of each table, by its ID.
func (s *State) KnownVersions() map[string]*db.Table {
	versions := map[string]*db.Table{}
	for _, table := range s.Tables {
		if version := cmp.Or(table.Live, table.Newest()); version != nil {
			versions[version.ID] = version
		}
	}

	return versions
}

// Switch is the item of an attempt. It is stored before the attempt creates its fence or its slot.
type Switch struct {
	ID string `json:"id"`
	// Reverse is the name of the way back, or "".
	Reverse string `json:"reverse,omitempty"`

	// The deciding commit sets the rest. Seed is removed when the source has it.
	IsDecided  bool          `json:"decided,omitempty"`
	Mismatches []db.Mismatch `json:"differences,omitempty"`
	Seed       *Seed         `json:"seed,omitempty"`
}

func (s Switch) IsOpen() bool { return s.ID != "" && !s.IsDecided }

// Seed is the first state of the way back, which is an ordinary sync whose tables are published already. The source gets
// it only after the switch is decided, so the two directions never run at the same time.
type Seed struct {
	// Term is the last one that the source had for this name.
	Term  uint64            `json:"term"`
	Items map[string][]byte `json:"items"`
}

// Scope says what is synced, and where to. The target remembers it for commands that look at the sync.
type Scope struct {
	// Selection names tables and columns of the source.
	Selection db.Selection `json:"selection"`
	// Schemas has the target's name for a schema of the source, if it differs.
	Schemas map[string]string `json:"schemas,omitempty"`
}
