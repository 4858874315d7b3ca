package clickhouse

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type sink struct {
	*client
	site    connectors.Site
	columns []column // nil without the setting
	// memberNames are the top-level fields that are the whole value of a column.
	memberNames []string
	// isStrict means that the route relies on the table to remove repeats.
	isStrict bool
	// keepsOperation means that a column gets the operation of each change, which tells a delete from a row.
	keepsOperation bool
}

func newSink(config any, site connectors.Site) (connectors.Sink, error) {
	client, err := newClient(config.(*Config), site.Spec, insertTimeout)
	if err != nil {
		return nil, err
	}

	s := &sink{client: client, site: site}
	switch {
	case client.config.LookupQuery != "" && site.Leg != "":
		return nil, connectors.Permanent(client.wrapError("lookup_query", errors.New("it only answers requests and writes nothing")), "use this output in request.to")
	case client.config.Operation != "" && !s.isOutput():
		return nil, connectors.Permanent(client.wrapError("operation", errors.New("only an output of the route applies changes")), "remove operation")
	case client.config.takesTruncates() && !s.isOutput():
		return nil, connectors.Permanent(client.wrapError("on_truncate", errors.New("only an output of the route applies changes")), "remove on_truncate")
	}

	s.isStrict = s.isOutput() && site.Spec.RequiredDelivery.Compare(route.EffectivelyOnce) >= 0
	if err := s.compileColumns(); err != nil {
		return nil, err
	}

	if route.IsTemplate(s.config.Table) {
		return newTablesSink(s)
	}

	return s, nil
}

// isOutput reports whether the sink gets the records of a route, and not its dead letters or requests.
func (s *sink) isOutput() bool { return s.site.Leg != "" && s.site.Leg != connectors.LegDeadLetters }

// Check implements connectors.Sink. It refuses a table that can't give the required guarantee.
func (s *sink) Check(ctx context.Context) error {
	if s.config.LookupQuery != "" {
		if _, err := s.Unguarded().Query(ctx, "SELECT 1", lookupSettings()); err != nil {
			return s.wrapError("lookup_query", err)
		}
	}

	if !s.isStrict && s.config.Operation == "" && !s.config.takesTruncates() {
		return s.client.Check(ctx)
	}

	description, err := s.Describe(ctx, s.config.tableName())
	if err == nil {
		_, err = s.newTarget(ctx, description)
	}

	if err != nil {
		return s.wrapError("look at table "+s.config.Table, err)
	}

	return nil
}

// Prepare implements connectors.Sink.
func (s *sink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(s.openWriter), s.Check(ctx)
}

func (s *sink) openWriter(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
	if s.config.LookupQuery != "" {
		return s.newFinder(claim)
	}

	safeguards := clickhouse.InsertSafeguards()
	if !s.config.WaitForAsync {
		delete(safeguards, clickhouse.WaitSetting)
	}

	if !s.config.WaitForAsync && !s.config.AsyncInsert {
		claim.Log.Warn("with wait_for_async_insert: false, the user's profile decides whether ClickHouse confirms rows that it may still lose " +
			"(remove the setting, or add async_insert: true)")
	}

	return &writer{
		sink: s, claim: claim, identity: claim.Identity(), life: wait.NewLifetime(),
		inserts: s.Guarded(claim.Log, safeguards), truncates: s.Guarded(claim.Log, clickhouse.ReadSafeguards()),
	}, nil
}

// writer is a connectors.AheadWriter and a connectors.ConcurrentWriter.
type writer struct {
	*sink
	claim         connectors.Claim
	identity      message.Identity
	spare         sync.Pool // of *rows
	ahead         sync.Map  // from span to *rows
	target        atomic.Pointer[target]
	dropped       connectors.DroppedLog
	hasWarned     atomic.Bool // of a change that it can't apply
	hasKeptRow    atomic.Bool // despite a removal
	hasViewFailed atomic.Bool
	// tooLarge has the tokens of inserts that the present write has split. A retry must split them too,
	// or it would repeat the parts that have arrived under another token.
	tooLarge sync.Map

	// inserts and truncates add their safeguards to a request.
	inserts, truncates *clickhouse.Client

	life wait.Lifetime
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.life.Close() }

// WritesConcurrently implements connectors.ConcurrentWriter.
func (w *writer) WritesConcurrently() {}

const (
	// bulkRows spreads the cost of an insert: a look at the table, a new part, and its later merges.
	bulkRows = 16384
	// usualRows is the default of batch_size.
	usualRows = 1024
)

// BulkRows implements connectors.BulkWriter. A route that lowers batch_size wants small inserts.
func (s *sink) BulkRows() int {
	if s.spec.BatchSize < usualRows {
		return 0
	}

	return bulkRows
}

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	ctx, cancel := w.life.Limit(ctx)
	defer cancel()

	table, err := w.readTarget(ctx)
	if err != nil {
		return w.wrapError("look at table "+w.config.Table, err)
	}

	if err := w.claim.Gate(); err != nil {
		return err
	}

	r := w.takeEncoded(table, span{batch, i, j})
	if r == nil {
		r = w.encode(table, batch, i, j)
	}

	defer w.spare.Put(r)
	refused := r.refused

	hook.At("keyed.before-send")
	if err := w.insertAll(ctx, batch, r, &refused); err != nil {
		return err
	}

	if version := r.encoder.truncatedAt; version > 0 {
		if err := w.markOlderRows(ctx, table, version); err != nil {
			return err
		}
	}

	w.tooLarge.Clear()
	hook.At("keyed.answered")
	return refused.AsError()
}

func dataError(err error) error { return &connectors.Error{Class: connectors.ClassData, Err: err} }

// insertAll inserts the rows, and adds the bad ones to refused. After trouble of the server, all rows are
// written again, since only the same inserts have the same tokens.
func (w *writer) insertAll(ctx context.Context, batch *message.Batch, r *rows, refused *connectors.RowsError) error {
	var splitter batches.Splitter
	err := splitter.Write(ctx, 0, len(r.ends), func(ctx context.Context, i, j int) error { return w.insert(ctx, batch, r, i, j) })

	failed, ok := errors.AsType[*connectors.RowsError](err)
	if !ok {
		return err
	}

	for _, row := range failed.Rows {
		if row.IsRetryable() {
			return row.Err
		}

		refused.Add(r.messages[row.Index], row.Err)
	}

	return nil
}

// insert inserts rows [i, j). The server refuses an insert as a whole, unless a materialized view does that.
func (w *writer) insert(ctx context.Context, batch *message.Batch, r *rows, i, j int) error {
	token, replacing := w.token(batch, r.messages[i:j]), r.encoder.target.replacing
	if replacing != nil {
		// Rows that are copied again may have the same numbers and newer values. They must not be dropped.
		token += fmt.Sprintf("/%08x", crc32.ChecksumIEEE(r.slice(i, j)))
	}

	if cause, isSplit := w.tooLarge.Load(token); isSplit {
		return batches.TooLarge(cause.(error))
	}

	parameters := url.Values{
		"insert_deduplication_token": {token},
		"date_time_input_format":     {"best_effort"}, // for the Z of times in UTC
	}
	if r.encoder.target.hasFloats {
		parameters.Set("precise_float_parsing", "1") // the fast parser misses a third of all doubles by one bit
	}

	if w.isStrict && replacing.isDistributed {
		parameters.Set("insert_distributed_sync", "1") // otherwise the server answers before the shards have the rows
	}

	if w.config.AsyncInsert {
		parameters.Set("async_insert", "1")
		parameters.Set(clickhouse.WaitSetting, "1") // also if the URL has another value
		if !w.config.WaitForAsync {
			parameters.Set(clickhouse.WaitSetting, "0")
		}
	}

	clause, body := w.requestFor(r, i, j)
	parameters.Set("query", "INSERT INTO "+w.config.tableName()+" "+clause)
	err := clickhouse.Finish(w.inserts.Post(ctx, parameters, body))
	w.warnOfFailedView(err)

	switch {
	case err == nil:
		return nil
	case isTooLarge(err):
		w.tooLarge.Store(token, err)
		return batches.TooLarge(err)
	case clickhouse.IsDataError(err):
		return batches.HasBadRecord(err)
	case clickhouse.MayBeDataError(err):
		return batches.Doubtful(fmt.Errorf("route %s: clickhouse: insert into %s: %w", w.spec.Name, w.config.Table, err))
	}

	return w.wrapError("insert into "+w.config.Table, err)
}

// warnOfFailedView warns once of repeats that can't be avoided: the table has the rows and the view lacks them,
// and no insert reaches the view alone.
func (w *writer) warnOfFailedView(err error) {
	server, ok := errors.AsType[*clickhouse.ServerError](err)
	if ok && strings.Contains(server.Text, "while pushing to view") && !w.hasViewFailed.Swap(true) {
		w.claim.Log.Warn("a materialized view of "+w.config.Table+" has refused an insert, whose rows the table and its other views may now get several times "+
			"(make the view accept every row, for example with toInt32OrNull)", "error", err, logging.Surprise)
	}
}

// token names the records of an insert. Tables that keep tokens drop a repeated insert. Without
// a token, they would also drop another insert with equal rows.
func (w *writer) token(batch *message.Batch, messages []int) string {
	first, last := messages[0], messages[len(messages)-1]
	part, _ := batch.Meta(first, route.PartKey) // the messages of a record share its number
	return fmt.Sprintf("%s.%s-%d/%d", w.identity.AppendRecord(nil, batch.Msg(first).Ordinal), part, batch.Msg(last).Ordinal, len(messages))
}

// warnOfIgnoredTokens warns if the user has turned deduplication off. That is not overridden: a table keeps the
// tokens of rows that were deleted since, and would drop these rows if a route writes them again.
func (w *writer) warnOfIgnoredTokens(ctx context.Context) {
	// The user may lack the right to ask, which must not stop the inserts.
	if isIgnored, err := w.IgnoresTokens(ctx); err == nil && isIgnored {
		w.claim.Log.Warn("deduplication is off for this ClickHouse user, so a retried insert may double its rows "+
			"(remove insert_deduplicate = 0 and deduplicate_insert = 'disable' from the user's profile and the url)", "table", w.config.Table, logging.Surprise)
	}
}
