package changes

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/route"
)

const (
	// MinSplitRows is the size from which a table is split into ranges.
	MinSplitRows = 10_000
	// maxSplitTables limits the time that the samples take.
	maxSplitTables = 100
	// maxSplitBytes limits the attributes of all partitions together. They are one value of the
	// coordinator, in which escaping may double them.
	maxSplitBytes = 384 << 10

	// shareAttribute is the attribute of a partition that holds its Share as JSON.
	shareAttribute = "share"
)

// CheckPartitions refuses the key partitions for a source that reads changes.
func CheckPartitions(partitions int, consume string) (errs []error) {
	refuse := route.NewRefuser(&errs)
	refuse(partitions > 1 && consume != "snapshot", "partitions", "needs consume: snapshot, because the server's log has one order and one reader",
		"set consume: snapshot, or remove partitions")
	return errs
}

// SplitName returns route.SourceCapabilities.Split. The cluster stores the ranges under this name, so its
// wording must not change. subject says what the source reads, and tables are those that its settings name.
func SplitName(partitions int, subject string, tables []string) string {
	if partitions <= 1 {
		return ""
	}

	name := fmt.Sprintf("%d ranges of %s", partitions, subject)
	if tables = slices.Compact(slices.Sorted(slices.Values(tables))); len(tables) > 0 {
		name += fmt.Sprintf(" with %s (%016x)", wording.Count(len(tables), "table"), xxh3.HashString(strings.Join(tables, "\x00")))
	}

	return name
}

// Split divides a snapshot among partitions.
type Split struct {
	// Name is the result of SplitName. It is "" if the snapshot is not split.
	Name  string
	Count int // of the partitions
	// IDPrefix and PartSource name the partitions.
	IDPrefix, PartSource string
	// Route and Input are the names for errors.
	Route, Input string
	// Spec fits the advice in errors to the route's output. It may be nil.
	Spec *route.Spec
}

func (s Split) advisedSpec() *route.Spec { return cmp.Or(s.Spec, &route.Spec{Name: s.Route}) }

// SplitTable is a table that can be split.
type SplitTable struct {
	Name string // as in Table
	// Order describes everything on which the order of the keys depends, such as types and collations.
	Order  string
	Rows   float64 // an estimate
	Sample Sampler
}

// Partitions returns the partitions without their shares.
func (s Split) Partitions() []connectors.Partition {
	partitions := make([]connectors.Partition, s.Count)
	for i := range partitions {
		partitions[i] = connectors.Partition{ID: fmt.Sprintf("%s-%d-of-%d", s.IDPrefix, i+1, s.Count), PartSource: s.PartSource, PartNumber: i}
	}

	return partitions
}

// Divide returns the partitions with their shares. It splits the largest tables, as many as can be stored.
func (s Split) Divide(tables []SplitTable) ([]connectors.Partition, error) {
	shares := make([]Share, s.Count)
	for i := range shares {
		shares[i] = Share{Split: s.Name, Index: i, Count: s.Count, Ranges: map[string]keyRange{}}
	}

	tables = slices.DeleteFunc(slices.Clone(tables), func(t SplitTable) bool { return t.Rows < MinSplitRows })
	slices.SortStableFunc(tables, func(a, b SplitTable) int { return cmp.Compare(b.Rows, a.Rows) })

	room := maxSplitBytes
	for _, table := range tables[:min(len(tables), maxSplitTables)] {
		boundaries, err := ChooseBoundaries(table.Rows, s.Count, table.Sample)
		if err != nil {
			return nil, fmt.Errorf("sample %s: %w", table.Name, err)
		}

		ranges := rangesBetween(boundaries, hashOrder(table.Order))
		size := len(encodeJSON(ranges)) + s.Count*len(encodeJSON(table.Name)+":")
		if boundaries == nil || size > room {
			continue
		}

		room -= size
		for i, keys := range ranges {
			shares[i].Ranges[table.Name] = keys
		}
	}

	partitions := s.Partitions()
	for i := range partitions {
		partitions[i].Attributes = map[string]string{shareAttribute: encodeJSON(shares[i])}
	}

	return partitions, nil
}

// ShareOf returns the share of a partition. After a change of the route, nodes still have the old partitions
// for a moment. Their shares overlap the new ones, so they must not run.
func (s Split) ShareOf(partition connectors.Partition) (share Share, err error) {
	if text, ok := partition.Attributes[shareAttribute]; ok {
		if err := json.Unmarshal([]byte(text), &share); err != nil {
			return share, connectors.Permanent(s.describe(fmt.Errorf("read the ranges of partition %s: %w", partition.ID, err)), "")
		}
	}

	if share.Split != s.Name {
		return share, s.describe(fmt.Errorf("partition %s belongs to an earlier version of the route, and will be replaced", partition.ID))
	}

	return share, nil
}

// Identify returns what a partition adds to the identity of its server. It refuses a position of other
// ranges. That happens if a new cluster adopts the records of a lost one, since it chooses new ranges.
func (s Split) Identify(partition connectors.Partition, recorded string) (suffix string, err error) {
	share, err := s.ShareOf(partition)
	if err != nil || share.Split == "" {
		return "", err
	}

	suffix = fmt.Sprintf("/range:%016x", xxh3.HashString(partition.Attributes[shareAttribute]))
	if recorded == "" || strings.HasSuffix(recorded, suffix) {
		return suffix, nil
	}

	return "", &connectors.Error{
		Class: connectors.ClassForeign,
		Err:   s.describe(fmt.Errorf("the stored position of partition %s is for another range: %w", partition.ID, checkpoint.ErrForeign)),
		Hint:  remedy.PositionUnusable(remedy.Partition{Spec: s.advisedSpec()}),
	}
}

// CheckTables refuses a share with a range of a table that is not among the present ones. The table may have
// been renamed, and then no partition would read the rest of the range.
func (s Split) CheckTables(share Share, state *Backfill, present []string) error {
	for _, name := range slices.Sorted(maps.Keys(share.Ranges)) {
		if name >= state.Table && !slices.Contains(present, name) {
			return connectors.Permanent(s.describe(fmt.Errorf("copy %s: the table was renamed or removed after it was split into ranges", name)), remedy.RangesOutdated(s.advisedSpec()))
		}
	}

	return nil
}

// Bounds returns the part of a table that a share has. order is the present SplitTable.Order. If it has
// changed, the ranges may overlap or leave gaps, so Bounds refuses the table.
func (s Split) Bounds(share Share, table Table, order string) (Bounds, error) {
	keys, isSplit := share.Ranges[table.Name]
	if isSplit && keys.Order != hashOrder(order) {
		return Bounds{}, connectors.Permanent(s.describe(fmt.Errorf(
			"copy %s: its key, or the type or collation of a key column, was changed after it was split into ranges", table.Name)), remedy.RangesOutdated(s.advisedSpec()))
	}

	return Bounds{After: table.rowKey(keys.After), Until: table.rowKey(keys.Until)}, nil
}

func (s Split) describe(err error) error {
	return fmt.Errorf("route %s: %s: %w", s.Route, s.Input, err)
}

// Share is the part of a snapshot that one partition reads. The zero value is all of it.
type Share struct {
	Split string `json:"split"` // Split.Name
	Index int    `json:"index"`
	Count int    `json:"count"`
	// Ranges has the tables that are split. All shares have the same ones.
	Ranges map[string]keyRange `json:"ranges,omitempty"`
}

// IsSplit reports whether the share has a range of a table.
func (s Share) IsSplit(table string) bool {
	_, ok := s.Ranges[table]
	return ok
}

// Reads reports whether the share has rows of a table. A table that is not split belongs to the share
// that the hash of its name selects, so nothing is stored for it. This rule must not change.
func (s Share) Reads(table string) bool {
	return s.Count <= 1 || s.IsSplit(table) || xxh3.HashString(table)%uint64(s.Count) == uint64(s.Index)
}

// Bounds select the rows after After, up to and including Until. nil is an open end.
type Bounds struct{ After, Until RowKey }

// Start returns the key after which a page begins. last is that of the last row that was read, or nil.
func (b Bounds) Start(last RowKey) RowKey {
	if last != nil {
		return last
	}

	return b.After
}

// keyRange is the stored form of Bounds. Its values are in the order of Table.Key.
type keyRange struct {
	Order string   `json:"order"` // a hash of SplitTable.Order
	After []string `json:"after,omitempty"`
	Until []string `json:"until,omitempty"`
}

func rangesBetween(boundaries [][]string, order string) []keyRange {
	ranges := []keyRange{{Order: order}}
	for i, boundary := range boundaries {
		ranges[i].Until = boundary
		ranges = append(ranges, keyRange{Order: order, After: boundary})
	}

	return ranges
}

func (t Table) rowKey(values []string) RowKey {
	if values == nil {
		return nil
	}

	key := RowKey{}
	for i, value := range values {
		key[t.Key[i]] = value
	}

	return key
}

func hashOrder(order string) string { return fmt.Sprintf("%016x", xxh3.HashString(order)) }

func encodeJSON(value any) string {
	text, err := json.Marshal(value)
	if err != nil {
		panic(err) // cannot fail: only strings and numbers
	}

	return string(text)
}
