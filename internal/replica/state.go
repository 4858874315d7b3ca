package replica

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/replica/rules"
)

// format is the version of the items. A sync with filters or masks has ruledFormat, one with exclusions has
// excludingFormat, and one that masks with an email address or a constant has replacingFormat. So
// a release which would ignore them refuses it. A later one is refused.
const format, ruledFormat, excludingFormat, replacingFormat = 1, 2, 3, 4

// The names of the items. Those of a table continue with the hash of its name, and a range also with its number.
const (
	ownerItem   = "owner"
	scopeItem   = "scope"
	refusedItem = "refused"
	headItem    = "head"
	requestItem = "request"
	witnessItem = "witness"
	choicesItem = "choices"
	rulesItem   = "rules"
	undoItem    = "undo"
	switchItem  = "switch"
	fenceItem   = "fence"
	tablePrefix = "table/"
	copyPrefix  = "copy/"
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

// head is the item that each commit of changes writes.
type head struct {
	Format int `json:"format"`
	// Route and Series are the ID and the series of the last owner that got to work.
	Route  string `json:"route"`
	Series string `json:"series,omitempty"`
	// Identity is that of the source.
	Identity string `json:"source"`
	// Server is its db.Site.Server at the last start.
	Server string `json:"server,omitempty"`
	Slot   string `json:"slot"`
	// FormerSlots were given up, but a frozen run may still create them.
	FormerSlots []string `json:"former_slots,omitempty"`
	// Position is that of all published tables. It is empty until the source keeps its log.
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

// request asks the owner to copy tables again. Only operators write it.
type request struct {
	ID       string   `json:"id"`
	Patterns []string `json:"patterns,omitempty"`
	// StartsOver means all tables, and a new start in the log.
	StartsOver bool `json:"starts_over,omitempty"`
}

// refusal is a table that has come since the start, and has a problem.
type refusal struct {
	Name    db.Name `json:"name"`
	Problem string  `json:"problem"`
	// IsBusy means that the problem ends by itself.
	IsBusy bool `json:"busy,omitempty"`
}

func (s *state) isRefused(name db.Name) bool {
	return slices.ContainsFunc(s.refused, func(table refusal) bool { return table.Name == name })
}

// tableState is a table of the target that the sync owns.
type tableState struct {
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
	targetFacts

	copy *copyState
}

// targetFacts says how a published table differs from its version.
type targetFacts struct {
	// IsCreated means that the sync is known to have created it, and so may rebuild it.
	IsCreated bool `json:"created,omitempty"`
	// Kept has the columns that the source has dropped, and ObsoleteIndexes the indexes.
	Kept            []string `json:"kept,omitempty"`
	ObsoleteIndexes []string `json:"obsolete_indexes,omitempty"`
	// IsRekeyed means that it may have an earlier key, and IsUnsure that it may have other columns. Both end with its next copy.
	IsRekeyed bool `json:"rekeyed,omitempty"`
	IsUnsure  bool `json:"unsure,omitempty"`
}

// copyState describes a staging table.
type copyState struct {
	Table *db.Table `json:"table"`
	// Base is to Table what tableState.Base is to Live.
	Base *db.Table `json:"base,omitempty"`
	// View is that of the first snapshot.
	View   db.View    `json:"view"`
	Ranges []db.Range `json:"ranges"`
	// Cascades are those in View. If there are some, and the rows are of different moments, none is later than LastView.
	Cascades []db.Cascade `json:"cascades,omitempty"`
	LastView db.View      `json:"last_view,omitempty"`
	// Estimate is the expected number of rows.
	Estimate int64 `json:"estimate,omitempty"`
	// IsLoaded means that it has all ranges and its key.
	IsLoaded bool `json:"loaded,omitempty"`

	done map[int]int64 // the rows of each range that is loaded
}

func (t *tableState) isFollowed() bool { return t.Live != nil && t.Stale == "" && !t.IsGone }
func (t *tableState) isLoaded() bool   { return t.copy != nil && t.copy.IsLoaded }

// isSettled reports whether the source still has the table, and no copy of it is due or under way.
func (t *tableState) isSettled() bool { return !t.IsGone && !t.NeedsCopy && t.copy == nil }

func (t *tableState) hash() string {
	sum := xxh3.HashString128(t.Name.Schema + "\x00" + t.Name.Table)
	return fmt.Sprintf("%016x%08x", sum.Hi, uint32(sum.Lo))
}

func (t *tableState) rangeItem(number int) string {
	return rangePrefix + t.hash() + "/" + strconv.Itoa(number)
}

// state is all that the target knows about a sync.
type state struct {
	head
	term    uint64
	owner   Owner
	scope   Scope
	request request
	witness witness
	choices db.Choices
	// rules outlast the sync, since its tables do.
	rules rules.Set
	// undo has the db.Step.Undo of the final steps that may have run.
	undo      []string
	switching switchState
	// targetFence is the ID of the fence that the target has, if the sync is the way back of a switch.
	targetFence string
	// refused has the new tables that can't be synced yet.
	refused []refusal
	tables  map[db.Name]*tableState
	// audits has the results as they were loaded, by the name of their item.
	audits map[string]*AuditResult
	// unsaved has the items for the next commit.
	unsaved map[string][]byte
}

func loadState(ctx context.Context, session db.Session, names ...string) (*state, error) {
	term, items, err := session.State(ctx, names...)
	if err != nil {
		return nil, err
	}

	s := &state{term: term, tables: map[db.Name]*tableState{}, audits: loadAudits(items), unsaved: map[string][]byte{}}
	decode := func(name string, into any) {
		if data := items[name]; data != nil && err == nil {
			if err = json.Unmarshal(data, into); err != nil {
				err = fmt.Errorf("item %s in %s of the target is damaged: %w: %w", name, db.StateTable, err, checkpoint.ErrRegressed)
			}
		}
	}

	if decode(headItem, &s.head); s.Format > replacingFormat {
		return nil, fmt.Errorf("a later version of mqb has written %s (upgrade this one): %w", db.StateTable, checkpoint.ErrForeign)
	}

	decode(ownerItem, &s.owner)
	decode(scopeItem, &s.scope)
	decode(requestItem, &s.request)
	decode(witnessItem, &s.witness)
	decode(choicesItem, &s.choices)
	decode(rulesItem, &s.rules)
	decode(undoItem, &s.undo)
	decode(switchItem, &s.switching)
	decode(fenceItem, &s.targetFence)
	decode(refusedItem, &s.refused)
	for name := range items {
		hash, isTable := strings.CutPrefix(name, tablePrefix)
		if !isTable {
			continue
		}

		table := &tableState{}
		decode(name, table)
		decode(copyPrefix+hash, &table.copy)
		s.tables[table.Name] = table
		if table.copy != nil {
			table.copy.done = loadRanges(table, items)
		}
	}

	s.inheritExclusions()
	return s, err
}

func loadRanges(table *tableState, items map[string][]byte) map[int]int64 {
	done := map[int]int64{}
	for number := range table.copy.Ranges {
		if rows, err := strconv.ParseInt(string(items[table.rangeItem(number)]), 10, 64); err == nil {
			done[number] = rows
		}
	}

	return done
}

// sorted returns the tables for which a condition holds, by name.
func (s *state) sorted(keep func(*tableState) bool) []*tableState {
	tables := slices.DeleteFunc(slices.Collect(maps.Values(s.tables)), func(table *tableState) bool { return !keep(table) })
	slices.SortFunc(tables, func(a, b *tableState) int { return a.Name.Compare(b.Name) })
	return tables
}

func (s *state) has(condition func(*tableState) bool) bool {
	for _, table := range s.tables {
		if condition(table) {
			return true
		}
	}

	return false
}

func hasCopy(table *tableState) bool { return table.copy != nil }
func isStale(table *tableState) bool { return table.Stale != "" }

func isAwaited(table *tableState) bool {
	return isStale(table) || table.IsSuccessor || table.HoldsOthers
}

func (s *state) saveTable(table *tableState) {
	s.tables[table.Name] = table
	s.unsaved[tablePrefix+table.hash()] = encode(table)
}

func (s *state) removeTable(table *tableState) {
	delete(s.tables, table.Name)
	s.unsaved[tablePrefix+table.hash()] = nil
	s.unsaved[table.auditItem()] = nil
}

func (s *state) saveCopy(table *tableState) { s.unsaved[copyPrefix+table.hash()] = encode(table.copy) }

func (s *state) removeCopy(table *tableState) {
	if table.copy == nil {
		return
	}

	for number := range table.copy.done {
		s.unsaved[table.rangeItem(number)] = nil
	}

	s.unsaved[copyPrefix+table.hash()], table.copy = nil, nil
}

func encode(item any) []byte {
	data, err := json.Marshal(item)
	if err != nil {
		panic(err) // cannot fail: only strings and numbers
	}

	return data
}
