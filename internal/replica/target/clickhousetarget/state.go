package clickhousetarget

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/db/clickhouse/clickhousejson"
	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// The kinds of rows in the state table.
const (
	kindTerm  = "term"  // one row, whose version has the term
	kindClaim = "claim" // one row for each claim, with a random name
	kindItem  = "item"
)

const (
	ownColumns   = versionColumn + " UInt64, " + deletedColumn + " UInt8"
	stateColumns = "sync String, kind String, name String, value String, " + ownColumns
	engine       = "ReplacingMergeTree(" + versionColumn + ", " + deletedColumn + ")"
	// durability keeps a position from surviving a power failure without its rows.
	durability = "fsync_after_insert = 1, fsync_part_directory = 1"
)

var stateName = db.Name{Table: db.StateTable}

// stateRows returns the FROM and WHERE for the sync's rows of a kind, with those that were replaced.
func (t *target) stateRows(kind string) string {
	return fmt.Sprintf("FROM %s WHERE sync = %s AND kind = '%s'", t.quoteTable(stateName), clickhouse.QuoteText(t.options.Sync), kind)
}

func quoteTexts(texts []string) string {
	quoted := make([]string, len(texts))
	for i, text := range texts {
		quoted[i] = clickhouse.QuoteText(text)
	}

	return strings.Join(quoted, ", ")
}

var storedTerm = fmt.Sprintf("bitShiftRight(max(%s), %d)", versionColumn, counterBits)

const fenceMessage = "another run has claimed the sync"

// fence returns a condition that fails its statement if there is a later term.
func (s *session) fence() string { return s.failIfTerm(">", s.term) }

func (t *target) failIfTerm(operator string, term uint64) string {
	if term == 0 {
		return "1"
	}

	return fmt.Sprintf("(SELECT throwIf(%s %s %d, '%s') %s) = 0", storedTerm, operator, term, fenceMessage, t.stateRows(kindTerm))
}

func (t *target) readTerm(ctx context.Context) (uint64, error) {
	term, err := t.queryNumber(ctx, "SELECT "+storedTerm+" "+t.stateRows(kindTerm))
	if isMissing(err) {
		return 0, nil
	}

	return term, err
}

// State implements db.Session.
func (s *session) State(ctx context.Context, names ...string) (term uint64, items map[string][]byte, err error) {
	rows := fmt.Sprintf("FROM %s FINAL WHERE sync = %s AND kind != '%s'", s.quoteTable(stateName), clickhouse.QuoteText(s.options.Sync), kindClaim)
	if len(names) > 0 {
		rows += fmt.Sprintf(" AND (kind = '%s' OR name IN (%s))", kindTerm, quoteTexts(names))
	}

	items = map[string][]byte{}
	err = s.selectRows(ctx, []string{"kind", "name", "value", versionColumn}, rows, func(row db.Row) error {
		if string(unquote(row[0])) == kindItem {
			items[string(unquote(row[1]))] = unquote(row[2])
			return nil
		}

		version, err := strconv.ParseUint(string(row[3]), 10, 64)
		term = version >> counterBits
		return err
	})
	if isMissing(err) {
		return 0, items, nil
	}

	return term, items, wrapError("read the state", err)
}

// unquote returns a copy of the content of a JSON string. It is never nil.
func unquote(value []byte) []byte { return jsontext.AppendUnescaped([]byte{}, value[1:len(value)-1]) }

// Commit implements db.Session. The rows are durable already.
func (s *session) Commit(ctx context.Context, update db.Update) error {
	term := update.Term
	if update.IsClaim {
		term++
		if err := s.claim(ctx, term); err != nil {
			return wrapError("claim the sync", err)
		}

		if err := s.EndSessions(ctx, update.Term); err != nil {
			return err
		}

		s.term = term
	}

	return wrapError("commit", s.storeItems(ctx, term, update.Items))
}

func (s *session) createState(ctx context.Context) error {
	return s.execute(ctx, fmt.Sprintf("CREATE TABLE IF NOT EXISTS %s (%s) ENGINE = %s ORDER BY (sync, kind, name) SETTINGS %s, non_replicated_deduplication_window = 1000",
		s.quoteTable(stateName), stateColumns, engine, durability))
}

// claim stores a new term. Of several inserts with one token, the server keeps only the first. Should it have
// forgotten the token, the later claimant finds two claims, and loses as well.
func (s *session) claim(ctx context.Context, term uint64) error {
	if err := s.createState(ctx); err != nil {
		return err
	}

	if present, err := s.readTerm(ctx); err != nil {
		return err
	} else if present != term-1 {
		return checkpoint.ErrFenced
	}

	name, version := rand.Text(), term<<counterBits
	rows := s.appendStateRow(nil, kindTerm, "", []byte{}, version)
	rows = s.appendStateRow(rows, kindClaim, name, []byte{}, version)

	settings := newSettings()
	settings.Set("insert_deduplication_token", s.label(term))
	settings.Set("query", "INSERT INTO "+s.quoteTable(stateName)+" FORMAT "+rowFormat)
	if err := clickhouse.Finish(s.client.Post(ctx, settings, rows)); err != nil {
		return err
	}

	claims, err := s.query(ctx, fmt.Sprintf("SELECT name %s AND %s >= %d", s.stateRows(kindClaim), versionColumn, version))
	if err == nil && string(claims) != name+"\n" {
		return checkpoint.ErrFenced
	}

	return err
}

func (s *session) storeItems(ctx context.Context, term uint64, items map[string][]byte) (err error) {
	fence := s.failIfTerm("!=", term)
	if len(items) == 0 {
		_, err := s.query(ctx, "SELECT "+fence)
		return fencedIfMissing(err)
	}

	version := term<<counterBits | s.counter.Add(1)
	if term == 0 {
		if err := s.createState(ctx); err != nil {
			return err
		}

		// See nextVersion.
		version, err = s.queryNumber(ctx, fmt.Sprintf("SELECT max(%s) FROM %s WHERE sync = %s", versionColumn, s.quoteTable(stateName), clickhouse.QuoteText(s.options.Sync)))
		if err != nil {
			return err
		}
	}

	var rows []byte
	for name, value := range items {
		rows = s.appendStateRow(rows, kindItem, name, value, version)
	}

	return fencedIfMissing(s.execute(ctx, "INSERT INTO "+s.quoteTable(stateName)+" SELECT * FROM "+rowsAsTable(stateColumns, rows)+" WHERE "+fence))
}

// fencedIfMissing is for statements that need a term. Without a state table, nobody has one.
func fencedIfMissing(err error) error {
	if isMissing(err) {
		return checkpoint.ErrFenced
	}

	return err
}

// appendStateRow appends a row of the state table. A nil value removes it.
func (t *target) appendStateRow(dst []byte, kind, name string, value []byte, version uint64) []byte {
	dst = append(dst, '[')
	for _, text := range [][]byte{[]byte(t.options.Sync), []byte(kind), []byte(name), value} {
		dst = append(clickhousejson.AppendString(dst, text), ',')
	}

	return endRow(dst, version, value == nil)
}
