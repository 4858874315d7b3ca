package clickhouse

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

var (
	errTruncate            = cause.Blame(cause.Setup, errors.New("the source table was truncated ("+remedy.SourceTruncated(true)+")"))
	errUnversionedTruncate = errors.New("the source table was truncated, but the output can't mark the older rows as deleted " +
		"(use ENGINE = ReplacingMergeTree(version, is_deleted), with a version that gets " + route.VersionKey + ")")
)

// noteTruncate remembers the truncate in message i for the end of the write. It has no row of its own.
func (e *rowEncoder) noteTruncate(batch *message.Batch, i int) error {
	if !e.writer.config.takesTruncates() {
		return errTruncate
	}

	if e.writer.config.OnTruncate == "ignore" {
		return nil
	}

	text, _ := batch.Meta(i, route.VersionKey)
	version, err := strconv.ParseUint(string(text), 10, 64)
	if r := e.target.replacing; err != nil || r.deleted < 0 || !r.fillsVersion && !r.mapsVersion {
		return errUnversionedTruncate
	}

	e.truncatedAt = max(e.truncatedAt, version)

	return nil
}

func (c *Config) takesTruncates() bool { return c.OnTruncate == "delete" || c.OnTruncate == "ignore" }

func (c *Config) truncateHint() string {
	if c.takesTruncates() {
		return ""
	}

	return "for a ReplacingMergeTree(version, is_deleted), set " + remedy.DeleteOnTruncate
}

// markOlderRows marks the rows before a version as deleted. Unlike TRUNCATE, this spares newer rows if it is
// repeated, and a late repeat of an older row doesn't bring that back.
func (w *writer) markOlderRows(ctx context.Context, table *target, version uint64) error {
	names := lists.Map(table.names, clickhouse.QuoteName)
	columns, r := strings.Join(names, ", "), table.replacing
	condition := fmt.Sprintf("%s < %d", names[r.version], version)
	names[r.version], names[r.deleted] = fmt.Sprintf("toUInt64(%d)", version), "1"

	query := fmt.Sprintf("INSERT INTO %s (%s) SELECT %s FROM %[1]s FINAL WHERE %[4]s", w.config.tableName(), columns, strings.Join(names, ", "), condition)
	parameters := url.Values{"query": {query}, "insert_distributed_sync": {"1"}, "max_partitions_per_insert_block": {"0"}}
	if err := clickhouse.Finish(w.truncates.Post(ctx, parameters, nil)); err != nil {
		return w.wrapError("mark all rows of "+w.config.Table+" as deleted", err)
	}

	return nil
}
