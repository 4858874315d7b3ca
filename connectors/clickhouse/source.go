package clickhouse

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// source reads the rows of a table by rising values of a column.
type source struct{ *client }

// Partitions implements connectors.Source.
func (s *source) Partitions(context.Context) ([]connectors.Partition, error) {
	return []connectors.Partition{{ID: s.config.Table, PartSource: s.config.Table}}, nil
}

// Connect implements connectors.Connector.
func (s *source) Connect(ctx context.Context) error { return s.client.Check(ctx) }

// Check implements connectors.Source. It also tries the settings with which a reader would ask for rows.
func (s *source) Check(ctx context.Context) error {
	if err := s.client.Check(ctx); err != nil {
		return err
	}

	r := &reader{source: s}
	if _, err := r.readTable(ctx); err != nil {
		return s.wrapError("look at table "+s.config.Table, err)
	}

	if _, err := s.Query(ctx, "SELECT 1", r.rows.settings()); err != nil {
		return s.wrapError("read table "+s.config.Table, err)
	}

	return nil
}

var errDropped = fmt.Errorf("%w: the table was dropped since the last run", connectors.ErrGap)

// Identify implements connectors.Source. A table that was dropped and created again has another
// id.
func (s *source) Identify(ctx context.Context, _ connectors.Partition, recorded string) (string, error) {
	found, err := s.lookUp(ctx, "SELECT uuid FROM system.tables WHERE database = {database:String} AND name = {table:String}")
	if err != nil {
		return "", err
	}

	identity := "clickhouse:" + found
	if recorded != "" && recorded != identity {
		return "", s.wrapError("read table "+s.config.Table, fault.WithHint(errDropped, remedy.TableReplaced(s.spec, "table")))
	}

	return identity, nil
}

// lookUp asks a system table about the table.
func (s *source) lookUp(ctx context.Context, query string) (string, error) {
	database, table := s.config.Database, s.config.Table
	if before, after, found := strings.Cut(table, "."); found {
		database, table = before, after
	}

	text, err := s.Query(ctx, query, url.Values{"param_database": {database}, "param_table": {table}, "param_column": {s.config.CursorColumn}})
	if err == nil && text == nil {
		err = errors.New("the table or the column doesn't exist")
	}

	if err != nil {
		return "", s.wrapError("look at table "+s.config.Table, err)
	}

	return strings.TrimSpace(string(text)), nil
}

// cursor is how the values of a column are written and compared. Their text must sort like they
// do. Times are in UTC, so that daylight saving time can't make them go backwards.
type cursor struct {
	text, typ string
	isInteger bool
}

var (
	integerType = regexp.MustCompile(`^U?Int(8|16|32|64)$`)
	timeType    = regexp.MustCompile(`^(DateTime|DateTime64\(\d)(\('[^']*'\)|, '[^']*'\)|\))?$`)
)

func newCursor(column, typ string) (cursor, error) {
	name := "`" + column + "`"
	switch m := timeType.FindStringSubmatch(typ); {
	case integerType.MatchString(typ):
		return cursor{"toString(" + name + ")", typ, true}, nil
	case typ == "String" || typ == "Date" || typ == "Date32":
		return cursor{"toString(" + name + ")", typ, false}, nil
	case m != nil && m[1] == "DateTime":
		return cursor{"toString(" + name + ", 'UTC')", "DateTime('UTC')", false}, nil
	case m != nil:
		return cursor{"toString(" + name + ", 'UTC')", m[1] + ", 'UTC')", false}, nil
	}

	return cursor{}, connectors.Permanent(fmt.Errorf("cursor_column %s has the type %s", column, typ), "use a column with integers, text or times that is never NULL")
}

// positionAfter is the position after n rows with a value.
func (c cursor) positionAfter(value string, n int) message.Position {
	key := value
	if c.isInteger {
		key = strings.Repeat("0", 20-len(value)) + value
		if i, err := strconv.ParseInt(value, 10, 64); err == nil && i < 0 {
			key = fmt.Sprintf("-%020d", uint64(i)+1<<63) // before all others
		}
	}

	return message.Position{Token: fmt.Appendf(nil, "%d %s", n, value), Sort: fmt.Sprintf("%s %08d", key, n)}
}

func decodePosition(position message.Position) (value string, n int, err error) {
	count, value, found := strings.Cut(string(position.Token), " ")
	if n, err = strconv.Atoi(count); err != nil || !found {
		return "", 0, fmt.Errorf("position %q is not one of ClickHouse: %w", position.Sort, checkpoint.ErrForeign)
	}

	return value, n, nil
}

// Open implements connectors.Source.
func (s *source) Open(ctx context.Context, claim connectors.Claim) (connectors.Reader, error) {
	s = &source{s.through(s.Guarded(claim.Log, clickhouse.ReadSafeguards()))}
	typ, err := s.lookUp(ctx, "SELECT type FROM system.columns WHERE database = {database:String} AND table = {table:String} AND name = {column:String}")
	if err != nil {
		return nil, err
	}

	r := &reader{source: s, claim: claim, pool: message.NewPool(claim.Budget, batchBytes), end: claim.Record.Position, pause: s.config.PollingInterval}
	if r.cursor, err = newCursor(s.config.CursorColumn, strings.ReplaceAll(typ, `\'`, `'`)); err != nil {
		return nil, s.wrapError("read table "+s.config.Table, err)
	}

	if s.config.SettleDelay > 0 && !strings.HasPrefix(typ, "DateTime") {
		return nil, s.wrapError("read table "+s.config.Table, connectors.Permanent(fmt.Errorf("settle_delay needs a time, but cursor_column has the type %s", typ), "remove settle_delay"))
	}

	if _, err := r.readTable(ctx); err != nil {
		return nil, s.wrapError("look at table "+s.config.Table, err)
	}

	if r.next, _, err = message.RunNumbers(claim.Epoch); err != nil {
		return nil, connectors.Permanent(err, "")
	}

	if !r.end.IsZero() {
		if r.value, r.count, err = decodePosition(r.end); err != nil {
			return nil, err
		}
	}

	r.life = wait.NewLifetime()
	return r, nil
}

const (
	// batchBytes is how much of the memory budget one batch uses.
	batchBytes = 256 << 10
	// pageRows is how many rows one query reads.
	pageRows = 5000
	// cursorName is the column that we add to the rows.
	cursorName = "mqb_cursor"
)

// reader is a connectors.Reader.
type reader struct {
	*source
	claim  connectors.Claim
	pool   *message.Pool
	cursor cursor
	rows   rowTable

	page  []byte           // rows that were not returned yet
	next  int64            // number of the next row
	value string           // cursor of the last row
	count int              // rows with this value so far
	end   message.Position // of the last batch
	pause time.Duration    // until the next poll of a table without new rows

	life wait.Lifetime
}

// Read implements connectors.Reader.
func (r *reader) Read(ctx context.Context) (*message.Batch, error) {
	ctx, cancel := r.life.Limit(ctx)
	defer cancel()

	for len(r.page) == 0 {
		if err := r.readPage(ctx); err != nil {
			return nil, err
		}

		if len(r.page) > 0 {
			r.pause = r.config.PollingInterval
			break
		}

		if r.claim.Spec.ExitOnEmpty {
			return nil, connectors.ErrEndOfInput
		}

		if err := wait.Sleep(ctx, r.pause); err != nil {
			return nil, err
		}

		r.pause = max(r.pause, min(2*r.pause, r.config.MaxPollingInterval))
	}

	batch, err := r.pool.Get(ctx)
	if err != nil {
		return nil, err
	}

	positions := &batchPositions{config: r.config, cursor: r.cursor, first: r.next}
	batch.From, batch.Positions = r.end, positions
	for len(r.page) > 0 && batch.Read < r.claim.Spec.BatchSize && batch.Bytes() < batchBytes {
		if err := r.addRow(ctx, batch); err != nil {
			batch.Release()
			return nil, err
		}

		positions.rows = append(positions.rows, rowPosition{r.value, r.count})
	}

	r.end = r.cursor.positionAfter(r.value, r.count)
	batch.End = r.end
	return batch, nil
}

// readPage reads rows after the last one. Rows with the same value are sorted by their content, so
// that reading can resume between them.
func (r *reader) readPage(ctx context.Context) error {
	page, err := r.queryNewRows(ctx)
	if err != nil {
		return r.wrapError("read table "+r.config.Table, err)
	}

	// The table may have been replaced by another one with the same name.
	if recorded := r.claim.Record.Source; len(page) > 0 && recorded != "" {
		if _, err := r.Identify(ctx, r.claim.Partition, recorded); err != nil {
			return err
		}
	}

	if len(page) > 0 {
		if hasChanged, err := r.readTable(ctx); err != nil {
			return r.wrapError("look at table "+r.config.Table, err)
		} else if hasChanged { // the page may have the old columns or the new ones
			return r.readPage(ctx)
		}
	}

	r.page = page
	return nil
}

// queryNewRows returns the rows after the last one.
func (r *reader) queryNewRows(ctx context.Context) ([]byte, error) {
	if r.count == 0 {
		return r.queryRows(ctx, "IS NOT NULL", 0)
	}

	// Begin with the last row. If a merge or a TTL has removed rows with its value, the offset
	// skips new rows in their place.
	last := "CAST(" + clickhouse.QuoteText(r.value) + " AS " + r.cursor.typ + ")"
	page, err := r.queryRows(ctx, ">= "+last, r.count-1)
	if err != nil {
		return nil, err
	}

	if _, value, rest, ok := cutRow(page); ok && value == r.value {
		return rest, nil
	}

	return r.queryRows(ctx, "> "+last, 0)
}

func (r *reader) queryRows(ctx context.Context, comparison string, skip int) ([]byte, error) {
	column := "`" + r.config.CursorColumn + "`"
	condition := column + " " + comparison
	if delay := r.config.SettleDelay; delay > 0 {
		condition += fmt.Sprintf(" AND %s < toStartOfInterval(now64() - toIntervalMillisecond(%d), INTERVAL 1 SECOND)", column, delay.Milliseconds())
	}

	query := fmt.Sprintf("SELECT %s, %s AS %s FROM %s WHERE %s ORDER BY %s, cityHash64(toString(tuple(*))) LIMIT %d, %d",
		r.config.SelectColumns, r.cursor.text, cursorName, r.config.tableName(), condition, column, skip, pageRows)
	if r.rows.needsUTC {
		// Times in UTC would also change toString, and with it the order that a stored position counts in.
		query = "SELECT * FROM (" + query + " SETTINGS date_time_output_format = " + clickhouse.QuoteText(r.rows.timeFormat) + ")"
	}

	return r.Query(ctx, query+" FORMAT JSONEachRow", r.rows.settings())
}

var cursorField = []byte(`,"` + cursorName + `":"`)

// cutRow returns the first row of a page without the column that we added, and the value of that
// column.
func cutRow(page []byte) (row []byte, value string, rest []byte, ok bool) {
	line, rest, _ := bytes.Cut(page, []byte("\n"))
	line, isClosed := bytes.CutSuffix(line, []byte(`"}`))
	at := bytes.LastIndex(line, cursorField)
	if !isClosed || at < 0 {
		return nil, "", nil, false
	}

	text := line[at+len(cursorField):]
	if bytes.IndexByte(text, '\\') >= 0 {
		if !jsontext.Valid(page[at+len(cursorField)-1 : len(line)+1]) {
			return nil, "", nil, false
		}

		text = jsontext.AppendUnescaped(nil, text)
	}

	return append(line[:at:at], '}'), string(text), rest, true
}

// addRow moves the next row of the page into the batch.
func (r *reader) addRow(ctx context.Context, batch *message.Batch) error {
	row, value, rest, ok := cutRow(r.page)
	if !ok {
		if late := clickhouse.FindException(r.page); late != nil {
			return r.wrapError("read table "+r.config.Table, late)
		}

		return r.wrapError("read table "+r.config.Table, errors.New("the server's answer is not complete"))
	}

	batch.Read++
	payload, table, err := r.checkRow(row)
	if err != nil {
		if err := r.claim.Reject(ctx, connectors.BadRecord{Ordinal: r.next, Place: nameRow(r.config, value), Err: err, Payload: row}); err != nil {
			return err
		}

		batch.Dropped++
	} else {
		batch.Append(payload, r.next, r.next+1)
		batch.Describe(table, message.OpRead)
	}

	if value != r.value {
		r.value, r.count = value, 0
	}

	r.count++
	r.next++
	r.page = rest
	return nil
}

// checkRow returns the payload and the table of a row, or why it is a bad record.
func (r *reader) checkRow(row []byte) (payload []byte, table *message.Table, err error) {
	if size := int64(len(row)); size > r.claim.Spec.MaxRecordBytes {
		return nil, nil, fmt.Errorf("row of %d bytes is larger than max_record_bytes %d", size, r.claim.Spec.MaxRecordBytes)
	}

	if !utf8.Valid(row) && r.spec.HasOnlyTypedOutputs() {
		return r.rows.respellBytes(row)
	}

	return row, r.rows.table, nil
}

// batchPositions has the position after each row of a batch.
type batchPositions struct {
	config *Config
	cursor cursor
	first  int64
	rows   []rowPosition
}

type rowPosition struct {
	value string
	count int
}

// After implements message.Positioner.
func (b *batchPositions) After(m *message.Message) message.Position {
	row := b.rows[m.Next-1-b.first]
	return b.cursor.positionAfter(row.value, row.count)
}

// Settle has nothing to do: the server keeps no position for us.
func (r *reader) Settle(context.Context, message.Position) error { return nil }

// Lag implements connectors.Reader. Counting the rows would take too long.
func (r *reader) Lag() int64 { return -1 }

// Close implements connectors.Reader.
func (r *reader) Close() error { return r.life.Close() }
