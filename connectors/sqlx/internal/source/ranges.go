package source

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// rangeAttribute is the attribute of a partition that holds its keyRange as JSON.
const rangeAttribute = "range"

// keyRange is the part of a table that one partition reads. The zero value is the whole table.
type keyRange struct {
	// Split is the result of Endpoint.SplitName when the range was chosen.
	Split string `json:"split"`
	// Columns are those of After and Until, as SQL. They are the first columns of the table's places.
	Columns []string `json:"columns"`
	// The range has the rows after After, up to and including Until. nil is an open end.
	After rowPlace `json:"after,omitempty"`
	Until rowPlace `json:"until,omitempty"`
	// IsEmpty is set if the table had no row that could be a boundary. The last range then has all rows.
	IsEmpty bool `json:"empty,omitempty"`

	// times belong to the run, and not to the partition.
	times []timeBound
}

// isFirst reports whether the range begins at the start of the table. That is true of exactly one.
func (r keyRange) isFirst() bool { return r.After == nil && !r.IsEmpty }

func (r keyRange) encode() string {
	text, err := json.Marshal(r)
	if err != nil {
		panic(err) // cannot fail: only strings
	}

	return string(text)
}

// identity is added to that of the table, since a position means nothing in another range.
func (r keyRange) identity() string {
	if r.Split == "" {
		return ""
	}

	return fmt.Sprintf("/range:%016x", xxh3.HashString(r.encode()))
}

// checkColumns refuses a table whose rows are now sorted by other columns than those of the boundaries.
func (r keyRange) checkColumns(place []string) error {
	if len(place) >= len(r.Columns) && slices.Equal(place[:len(r.Columns)], r.Columns) {
		return nil
	}

	return fmt.Errorf("%w: its ranges were chosen by %s, but its rows are now sorted by %s", errAltered, strings.Join(r.Columns, ", "), strings.Join(place, ", "))
}

// rangePartitions returns the partitions of a table that is split, without their ranges.
func rangePartitions(c *config.Endpoint) []connectors.Partition {
	return changes.Split{Count: c.Partitions, IDPrefix: c.Table, PartSource: c.Table}.Partitions()
}

// Split implements connectors.Splitter.
func (s *source) Split(ctx context.Context) ([]connectors.Partition, error) {
	table, err := s.openTable(ctx)
	if err != nil {
		return nil, err
	}
	defer table.close()

	boundaries, err := chooseBoundaries(ctx, table, s.cfg.Partitions)
	if err != nil {
		return nil, s.wrapError("split "+s.cfg.Table, err)
	}

	partitions := rangePartitions(s.cfg)
	for i := range partitions {
		keys, isLast := keyRange{Split: s.cfg.SplitName(), Columns: table.boundaryColumns()}, i == len(partitions)-1
		if i > 0 && boundaries != nil {
			keys.After = boundaries[i-1]
		}

		if !isLast && boundaries != nil {
			keys.Until = boundaries[i]
		}

		keys.IsEmpty = !isLast && boundaries == nil
		partitions[i].Attributes = map[string]string{rangeAttribute: keys.encode()}
	}

	return partitions, nil
}

// rangeOf returns the range of a partition. After a change of the route, nodes still have the old partitions
// for a moment. Their ranges overlap the new ones, so they must not run.
func (s *source) rangeOf(partition connectors.Partition) (keys keyRange, err error) {
	if text, ok := partition.Attributes[rangeAttribute]; ok {
		if err := json.Unmarshal([]byte(text), &keys); err != nil {
			return keys, connectors.Permanent(fmt.Errorf("route %s: %s: read the range of partition %s: %w", s.spec.Name, s.cfg.Dialect(), partition.ID, err), "")
		}
	}

	if keys.Split != s.cfg.SplitName() {
		return keys, fmt.Errorf("route %s: %s: partition %s belongs to an earlier version of the route, and will be replaced", s.spec.Name, s.cfg.Dialect(), partition.ID)
	}

	return keys, nil
}

// checkSameRange refuses a position of another range. That happens if a new cluster adopts the records
// of a lost one, since it chooses new ranges.
func (s *source) checkSameRange(keys keyRange, recorded string) error {
	if recorded == "" || strings.HasSuffix(recorded, keys.identity()) {
		return nil
	}

	return &connectors.Error{
		Class: connectors.ClassForeign,
		Err:   fmt.Errorf("route %s: %s: the stored position is for another range of table %s: %w", s.spec.Name, s.cfg.Dialect(), s.cfg.Table, checkpoint.ErrForeign),
		Hint:  remedy.PositionUnusable(remedy.Partition{Spec: s.spec}),
	}
}

// openRange is openTable for the rows of one range.
func (s *source) openRange(ctx context.Context, keys keyRange, times connectors.TimeRange) (cursorTable, error) {
	table, err := s.openTable(ctx)
	if err != nil {
		return nil, err
	}

	if err = checkBoundaryOrder(ctx, table, keys); err == nil {
		keys.times, err = s.timeBounds(ctx, table, times)
	}

	if err == nil {
		err = table.restrict(keys)
	}

	if err != nil {
		table.close()
		return nil, s.wrapOpenError(err)
	}

	return table, nil
}

// checkBoundaryOrder refuses a range whose end is now before its start, for example in a new collation.
// Both of its neighbours read the rows in between.
func checkBoundaryOrder(ctx context.Context, table cursorTable, keys keyRange) error {
	if keys.After == nil || keys.Until == nil {
		return nil
	}

	keys.After, keys.Until = keys.Until, keys.After
	if err := table.restrict(keys); err != nil {
		return err
	}

	_, overlaps, err := table.lastValue(ctx, nil)
	if overlaps {
		return fmt.Errorf("%w: the order of %s has changed, so its ranges overlap", errAltered, strings.Join(keys.Columns, ", "))
	}

	return err
}

// rangeWarnings names what ranges can do to an output that updates rows. A row moves to another range if
// its cursor column changes, and ranges have no common order.
func (s *source) rangeWarnings(rows *message.Table) []string {
	if s.cfg.Partitions <= 1 || s.cfg.OrderColumn != "" {
		return nil
	}

	isInKey := slices.ContainsFunc(rows.Key, func(i int) bool { return strings.EqualFold(rows.Columns[i].Name, s.cfg.CursorColumn) })
	updates := slices.ContainsFunc(s.spec.Outputs(), func(leg route.OutputLeg) bool { return leg.Endpoint.SinkCapabilities().Updates })
	if isInKey || !updates {
		return nil
	}

	return []string{fmt.Sprintf("if %s changes while the ranges of %s are read, the old row may overwrite the new one (use a column of the primary key, or remove partitions)",
		s.cfg.CursorColumn, s.cfg.Table)}
}

func (t *postgresTable) restrict(keys keyRange) error {
	t.keys = keys
	return keys.checkColumns(t.placeColumns())
}

// inRange returns the conditions for the rows of the table's range, each after an AND.
func (t *postgresTable) inRange(args *postgresArguments) (conditions string) {
	if t.keys.IsEmpty {
		return " AND false"
	}

	if t.keys.After != nil {
		conditions += " AND " + t.compareBoundary(t.keys.After, ">", afterCondition, args)
	}

	if t.keys.Until != nil {
		conditions += " AND " + t.compareBoundary(t.keys.Until, "<=", untilCondition, args)
	}

	return conditions + t.inTimes(args)
}

// compareBoundary prefers a row comparison, since only that lets an index find a boundary among many
// rows with the same first value. It can't name operators from different schemas.
func (t *postgresTable) compareBoundary(boundary rowPlace, operator string, expand placeCondition, args *postgresArguments) string {
	columns := t.place[:len(boundary)]
	if len(columns) == 1 || slices.ContainsFunc(columns, func(column postgresPlaceColumn) bool { return column.operatorSchema != "pg_catalog" }) {
		return expand(len(columns), func(i int, operator string) string { return args.compare(&columns[i], operator, boundary[i]) })
	}

	var operands, parameters []string
	for i := range columns {
		if !slices.Contains(operands, columns[i].operand) { // the key may have the cursor column again
			operands, parameters = append(operands, columns[i].operand), append(parameters, args.add(&columns[i], boundary[i]))
		}
	}

	return fmt.Sprintf("(%s) OPERATOR(pg_catalog.%s) (%s)", strings.Join(operands, ", "), operator, strings.Join(parameters, ", "))
}

func (t *sqlTable) restrict(keys keyRange) error {
	t.keys = keys
	return keys.checkColumns(t.placeColumns())
}

// inRange returns the conditions for the rows of the table's range, each after an AND.
func (t *sqlTable) inRange(condition *sqlCondition) (conditions string) {
	if t.keys.IsEmpty {
		return " AND 1 = 0"
	}

	add := func(boundary rowPlace, expand placeCondition) {
		if boundary != nil {
			conditions += " AND " + expand(len(boundary), func(i int, operator string) string { return condition.compare(&t.place[i], operator, boundary[i]) })
		}
	}
	add(t.keys.After, afterCondition)
	add(t.keys.Until, untilCondition)

	return conditions + t.inTimes(condition)
}
