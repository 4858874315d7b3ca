package clickhouse

import (
	"context"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var _ route.KeyedOutput = (*Config)(nil)

// RecordKey implements route.KeyedOutput. The key is the sorting key of the table.
func (c *Config) RecordKey() *route.RecordKey {
	if c.LookupQuery != "" {
		return nil
	}

	return &route.RecordKey{
		Needs: "a ReplacingMergeTree whose sorting key comes from the record", Replaces: true, ComparesVersions: true,
		Why:       "the route starts only if the table is a ReplacingMergeTree whose sorting key comes from the record",
		Condition: "readers use FINAL: a repeat is a second row until the server merges it",
	}
}

// replacing describes a ReplacingMergeTree. Its numbers are indexes of target.columns, or -1.
type replacing struct {
	version, deleted int
	// fillsVersion means that a row without a version gets that of its change.
	fillsVersion bool
	// mapsVersion means that the setting columns gives it that version.
	mapsVersion bool
	// key has the columns that the sorting key is made of. Rows need a value for those in required.
	key, required []int
	isDistributed bool
	// expiresBy names a column outside the key by which a TTL removes rows, or is "".
	expiresBy string
}

// describeOwnVersion says why a table with deletes needs the version of the change. The source's own counter
// starts again when a deleted row is inserted again.
func (r *replacing) describeOwnVersion(table *target) string {
	return fmt.Sprintf("the version column %q doesn't get %s, so a delete could hide a later row with its key", table.names[r.version], route.VersionKey)
}

// inspectTable sets what the engine means for a table. It returns why the table may keep a repeated record,
// or "".
func (s *sink) inspectTable(ctx context.Context, table *target, columns []clickhouse.Column) (obstacle string, err error) {
	found, err := s.ReadEngine(ctx, s.config.tableName())
	shard, shardingKey, isDistributed := found.ShardTable()
	if err == nil && isDistributed {
		found, columns, err = s.readShard(ctx, shard, columns)
	}

	if isAboutAccess(err) {
		return "its engine can't be read: " + err.Error(), nil
	} else if err != nil {
		return "", err
	}

	table.markKey(found.SortingKey, columns)
	if !found.IsReplacing() {
		return fmt.Sprintf("its engine is %q, not ReplacingMergeTree", found.Name), nil
	}

	version, deleted := found.ReplacingColumns()
	r := &replacing{version: slices.Index(table.names, version), deleted: slices.Index(table.names, deleted), isDistributed: isDistributed}
	table.replacing, r.expiresBy = r, found.ChangingColumn(found.Expiry)
	if r.version >= 0 {
		column, template := &table.columns[r.version], s.findTemplate(version)
		isWide := column.Type == message.TypeInt && column.Size >= 64
		r.fillsVersion = isWide && (template == nil && !column.hasDefault || template != nil && template.isLSN)
		if template != nil {
			namespace, selector, _ := template.value.Single()
			r.mapsVersion = namespace == "metadata" && selector == route.VersionKey
		}
	}

	trace := &keyTrace{sink: s, table: table, columns: columns}
	return trace.findObstacle(found, shardingKey), nil
}

// markKey marks the columns that a sorting key reads, also through the expressions of other columns.
func (t *target) markKey(sortingKey []string, columns []clickhouse.Column) {
	names, _ := readNames(sortingKey)
	for i := 0; i < len(names); i++ {
		if at := slices.Index(t.names, names[i]); at >= 0 {
			t.columns[at].field.IsKey = true
		}

		if at := slices.IndexFunc(columns, func(c clickhouse.Column) bool { return c.Name == names[i] }); at >= 0 {
			sources, _ := readNames(clickhouse.SplitWords(columns[at].Expression))
			names = append(names, slices.DeleteFunc(sources, func(name string) bool { return slices.Contains(names, name) })...)
		}
	}
}

// isAboutAccess reports whether the user may not see a table, or this server doesn't have it.
func isAboutAccess(err error) bool {
	const unknownTable, unknownDatabase, noDefinition, accessDenied = 60, 81, 390, 497
	return slices.Contains([]int{unknownTable, unknownDatabase, noDefinition, accessDenied}, clickhouse.Code(err))
}

// readShard reads the table behind a Distributed one. It adds the columns that only this table has.
func (s *sink) readShard(ctx context.Context, table string, front []clickhouse.Column) (clickhouse.Engine, []clickhouse.Column, error) {
	description, err := s.Describe(ctx, table)
	if err != nil {
		return clickhouse.Engine{}, nil, err
	}

	columns, err := clickhouse.ParseDescription(description)
	if err != nil {
		return clickhouse.Engine{}, nil, err
	}

	found, err := s.ReadEngine(ctx, table)
	return found, slices.Concat(front, columns), err
}

func (s *sink) findTemplate(name string) *column {
	if at := slices.IndexFunc(s.columns, func(c column) bool { return c.name == name }); at >= 0 {
		return &s.columns[at]
	}

	return nil
}

// refuseTable returns the error of a table that can't keep the route's promise.
func (s *sink) refuseTable(obstacle string) error {
	return connectors.Permanent(fmt.Errorf("required_delivery is %s, but the table may keep a repeated record: %s", s.spec.RequiredDelivery, obstacle),
		"use ENGINE = ReplacingMergeTree(version) ORDER BY a key from the record, or remove required_delivery")
}

// keyTrace follows the keys of a table through its columns to the values of a message.
type keyTrace struct {
	sink    *sink
	table   *target
	columns []clickhouse.Column // of two with one name, the first counts

	parts []route.KeyPart
	steps int
}

// keyUse says what a missing value means for a column.
type keyUse uint8

const (
	// inPartitionKey: nothing, since a repeat lacks the value too.
	inPartitionKey keyUse = iota
	// inSortingKey: different records would replace each other.
	inSortingKey
)

// maxTraceSteps bounds the work for defaults that read other columns.
const maxTraceSteps = 1000

func (t *keyTrace) findObstacle(found clickhouse.Engine, shardingKey []string) string {
	if obstacle := t.traceExpression(found.SortingKey, inSortingKey); obstacle != "" {
		return "its sorting key depends on " + obstacle
	}

	if len(t.parts) == 0 {
		return "its sorting key is the same for all records"
	}

	if remarks := changes.KeyRemarks("its sorting key", t.parts); remarks != nil {
		return remarks[0]
	}

	if obstacle := t.traceExpression(found.PartitionKey, inPartitionKey); obstacle != "" {
		return "its partition key depends on " + obstacle
	}

	sorted, _ := readNames(found.SortingKey)
	sharded, varying := readNames(shardingKey)
	if varying != "" || slices.ContainsFunc(sharded, func(name string) bool { return t.findColumn(name) != nil && !slices.Contains(sorted, name) }) {
		return "the sharding key is not made of the sorting key, so rows with one key may go to different shards"
	}

	if obstacle := t.sink.site.KeyObstacle(t.parts); obstacle != "" {
		return obstacle
	}

	// A frozen owner may wake up and write its batch after the next owner has written newer changes.
	switch r := t.table.replacing; {
	case !t.sink.spec.InputCapabilities().Versioned:
	case r.version < 0:
		return "it has no version column, so a repeated change could replace a newer one"
	case t.table.columns[r.version].hasDefault && t.sink.findTemplate(t.table.names[r.version]) == nil:
		return fmt.Sprintf("its version %s has a DEFAULT, so a repeated change could replace a newer one", t.table.names[r.version])
	case r.deleted >= 0 && !r.fillsVersion && !r.mapsVersion:
		return r.describeOwnVersion(t.table)
	}

	return ""
}

func (t *keyTrace) findColumn(name string) *clickhouse.Column {
	if at := slices.IndexFunc(t.columns, func(c clickhouse.Column) bool { return c.Name == name }); at >= 0 {
		return &t.columns[at]
	}

	return nil
}

// traceExpression returns something in an expression that doesn't come from the record, or "".
func (t *keyTrace) traceExpression(words []string, use keyUse) string {
	names, varying := readNames(words)
	if t.steps++; t.steps > maxTraceSteps {
		return fmt.Sprintf("too many other columns (the limit is %d)", maxTraceSteps)
	}

	for _, name := range names {
		if column := t.findColumn(name); column != nil {
			if obstacle := t.traceColumn(column, use); obstacle != "" {
				return obstacle
			}
		}
	}

	return varying
}

func (t *keyTrace) traceColumn(column *clickhouse.Column, use keyUse) string {
	r, at, template := t.table.replacing, slices.Index(t.table.names, column.Name), t.sink.findTemplate(column.Name)
	isFilled := at >= 0 && at == r.version && r.fillsVersion && t.sink.spec.InputCapabilities().Versioned
	switch {
	case isFilled:
		t.parts = append(t.parts, route.KeyPart{Namespace: "metadata", Name: route.VersionKey})
		return ""
	case template != nil:
		t.parts = append(t.parts, route.KeyPartsOf(template.value.Tokens())...)
	case column.Default != "":
		if obstacle := t.traceExpression(clickhouse.SplitWords(column.Expression), use); obstacle != "" {
			return fmt.Sprintf("column %s, which depends on %s", column.Name, obstacle)
		}

		if at < 0 || t.sink.columns != nil {
			return ""
		}

		t.parts = append(t.parts, route.KeyPart{Namespace: "payload", Name: column.Name})
	case at >= 0 && t.sink.columns == nil:
		t.parts = append(t.parts, route.KeyPart{Namespace: "payload", Name: column.Name})
	case use == inSortingKey:
		return fmt.Sprintf("column %s, which gets no value from the route", column.Name)
	default:
		return ""
	}

	if use == inSortingKey && !slices.Contains(r.key, at) {
		r.key = append(r.key, at)
	}

	// A template without a value would leave the column to its DEFAULT, which wasn't traced.
	if template != nil && column.Default != "" || use == inSortingKey && column.Default == "" && !t.table.columns[at].Nullable {
		r.required = append(r.required, at)
	}

	return ""
}
