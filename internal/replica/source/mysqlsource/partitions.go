package mysqlsource

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db"
	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/mysql/binlog"
	"github.com/mqbridge/mqb/internal/db/mysql/capture"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
)

func (s *server) readPartitions(ctx context.Context, table *capture.Table) (err error) {
	table.Partitions, err = s.Catalog.Partitions(ctx, table.Schema, table.Table)
	return report.WrapError("read the partitions of "+table.String(), err)
}

// readListed is ReadTables with the partitions.
func (s *server) readListed(ctx context.Context, listed []capture.Listed) ([]*capture.Table, error) {
	tables, err := s.ReadTables(ctx, namesOf(listed))
	for i := 0; i < len(tables) && err == nil; i++ {
		if listed[i].IsPartitioned {
			err = s.readPartitions(ctx, tables[i])
		}
	}

	return tables, err
}

// describePartitions returns the ranges and lists of one column with integers, dates or times.
func describePartitions(table *db.Table, partitions []dial.Partition) (described []db.Partition) {
	for i, partition := range partitions {
		at := slices.IndexFunc(table.Columns, func(column db.Column) bool {
			return strings.EqualFold(dial.QuoteName(column.Name), partition.Expression)
		})
		if at < 0 {
			return nil
		}

		condition, ok := db.Condition{Column: at}, false
		switch strings.TrimSuffix(partition.Method, " COLUMNS") {
		case "RANGE":
			condition.From, condition.To, ok = parseRange(&table.Columns[at], partitions, i)
		case "LIST":
			condition.Values, ok = parseList(&table.Columns[at], partition.Bound)
		}

		if ok {
			described = append(described, db.Partition{ID: strings.ToLower(partition.Name), Conditions: []db.Condition{condition}})
		}
	}

	return described
}

func parseRange(column *db.Column, partitions []dial.Partition, i int) (from, to []byte, ok bool) {
	to, hasEnd := parseBound(column, partitions[i].Bound)
	if i == 0 { // it also has the rows with NULL
		return nil, to, hasEnd && !column.Nullable
	}

	from, hasStart := parseBound(column, partitions[i-1].Bound)
	return from, to, hasStart && (hasEnd || partitions[i].Bound == "MAXVALUE")
}

func parseList(column *db.Column, list string) (values [][]byte, ok bool) {
	for literal := range strings.SplitSeq(list, ",") {
		value, ok := parseBound(column, literal)
		if !ok && literal != "NULL" {
			return nil, false
		}

		values = append(values, value)
	}

	return values, true
}

// parseBound returns a value as a Row spells it, or nil if the column can't have it.
func parseBound(column *db.Column, literal string) (value []byte, ok bool) {
	var err error
	switch {
	case column.Type == message.TypeInt && column.Unsigned:
		_, err = strconv.ParseUint(literal, 10, column.Size)
	case column.Type == message.TypeInt:
		_, err = strconv.ParseInt(literal, 10, column.Size)
	case column.Type != message.TypeDate && column.Type != message.TypeTimestamp, strings.Contains(literal, "-00"):
		return nil, false
	}

	if value, ok = fillOf(column, binlog.Default{Kind: binlog.DefaultText, Text: strings.Trim(literal, "'")}); !ok || err != nil {
		return nil, false
	}

	return value, true
}

// partitionHistory sums up what statements have done to the partitions of the last version.
type partitionHistory struct {
	Dropped     []string `json:"dropped,omitempty"`
	Reorganized []string `json:"reorganized,omitempty"`
	// IsLost means that any name may have other bounds.
	IsLost bool `json:"lost,omitempty"`
}

// add takes in a statement. It returns false if that purges a partition whose bounds the last version doesn't have.
func (h *partitionHistory) add(statement *binlog.Partitioning) bool {
	wasDropped := func(name string) bool { return slices.Contains(h.Dropped, name) }
	isUnknown := func(name string) bool { return h.IsLost || wasDropped(name) || slices.Contains(h.Reorganized, name) }
	if slices.ContainsFunc(statement.Purged, isUnknown) {
		return false
	}

	h.IsLost = h.IsLost || statement.IsReplaced || slices.ContainsFunc(statement.Added, wasDropped)
	if h.Reorganized = append(h.Reorganized, statement.Reorganized...); statement.IsDrop {
		h.Dropped = append(h.Dropped, statement.Purged...)
	}

	return true
}

// inherit returns the partitions of the previous version whose bounds are still certain.
func (h *partitionHistory) inherit(changes *db.Difference) []db.Partition {
	previous := changes.Before.Partitions
	if h.IsLost || len(previous) == 0 {
		return nil
	}

	column := slices.Index(changes.Origins, previous[0].Conditions[0].Column)
	if column < 0 || slices.Contains(changes.Retyped, column) || slices.Contains(changes.Relaxed, column) {
		return nil
	}

	kept := lists.Map(previous, func(partition db.Partition) db.Partition {
		partition.Conditions = slices.Clone(partition.Conditions)
		partition.Conditions[0].Column = column
		return partition
	})

	// The next range takes over the values of a dropped one.
	for i := 1; i < len(kept); i++ {
		if lower, upper := &kept[i-1].Conditions[0], &kept[i].Conditions[0]; slices.Contains(h.Dropped, kept[i-1].ID) && bytes.Equal(lower.To, upper.From) {
			upper.From = lower.From
		}
	}

	return slices.DeleteFunc(kept, func(partition db.Partition) bool {
		return slices.Contains(h.Dropped, partition.ID) || slices.Contains(h.Reorganized, partition.ID)
	})
}
