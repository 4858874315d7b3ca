package clickhousetarget

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// rowFormat has a JSON array on each line.
const rowFormat = "JSONCompactEachRow"

// newSettings returns what mqb relies on, whatever the user's profile says.
func newSettings() url.Values {
	return url.Values{
		"async_insert":               {"0"},
		"insert_deduplication_token": {rand.Text()}, // a repair may repeat an earlier insert exactly
		"alter_sync":                 {"2"},
		"final":                      {"0"},
		"do_not_merge_across_partitions_select_final": {"0"},
		"log_queries_cut_to_length":                   {"200"}, // statements contain rows

		"date_time_input_format":       {"best_effort"}, // for the Z of times in UTC
		"precise_float_parsing":        {"1"},
		"input_format_null_as_default": {"1"}, // for the values of deleted rows
		"insert_null_as_default":       {"0"},

		"date_time_output_format":                 {"iso"},
		"output_format_json_quote_64bit_integers": {"0"},
		"output_format_json_quote_denormals":      {"1"},
		"output_format_decimal_trailing_zeros":    {"1"},
	}
}

// writeSafeguards leaves out the wait for asynchronous inserts, since a sync makes none.
func writeSafeguards() clickhouse.Safeguards {
	settings := clickhouse.InsertSafeguards()
	delete(settings, clickhouse.WaitSetting)
	return settings
}

// wholeResults lifts the limits that could cut a long answer, such as the rows of a table. A sync can't ask for the rest.
func wholeResults() clickhouse.Safeguards {
	return clickhouse.Safeguards{"max_result_rows": "0", "max_result_bytes": "0"}
}

// post sends a statement as the body, where it may have any size.
func (t *target) post(ctx context.Context, statement string, settings url.Values) (io.ReadCloser, error) {
	settings.Set("max_query_size", strconv.Itoa(len(statement)+1<<20))
	return t.client.Post(ctx, settings, []byte(statement))
}

// query returns the whole answer to a statement.
func (t *target) query(ctx context.Context, statement string) ([]byte, error) {
	answer, err := t.post(ctx, statement, newSettings())
	if err != nil {
		return nil, err
	}

	defer answer.Close()
	return clickhouse.ReadAnswer(answer)
}

func (t *target) queryNumber(ctx context.Context, statement string) (uint64, error) {
	text, err := t.query(ctx, statement)
	if err != nil {
		return 0, err
	}

	return strconv.ParseUint(string(bytes.TrimSpace(text)), 10, 64)
}

// execute runs a statement that the next term can end.
func (s *session) execute(ctx context.Context, statement string) error {
	settings := newSettings()
	settings.Set("log_comment", s.label(s.term))
	return clickhouse.Finish(s.post(ctx, statement, settings))
}

// executeDDL runs a statement that has no place for a fence, so the term is compared just before it.
func (s *session) executeDDL(ctx context.Context, statement string) error {
	if _, err := s.query(ctx, "SELECT "+s.fence()); err != nil {
		return err
	}

	return s.execute(ctx, statement)
}

// rowsAsTable returns a table function with encoded rows. Unlike the data of an insert, they can be
// filtered by a fence, and the server begins only when all of them have arrived.
func rowsAsTable(structure string, rows []byte) string {
	return "format(" + rowFormat + ", " + clickhouse.QuoteText(structure) + ", " + string(clickhouse.AppendLiteral(nil, rows)) + ")"
}

func (t *target) databaseOf(name db.Name) string { return cmp.Or(name.Schema, t.database) }

func (t *target) quoteTable(name db.Name) string {
	return clickhouse.QuoteName(t.databaseOf(name)) + "." + clickhouse.QuoteName(name.Table)
}

// Codes of the server's errors.
const (
	codeUnknownTable    = 60
	codeSyntax          = 62
	codeUnknownDatabase = 81
	codeUnknownSetting  = 115
	codeTooManyParts    = 252
	codeThrown          = 395 // by a fence
	codeConstraint      = 469
	codeAccessDenied    = 497
	codeAuthentication  = 516
	codeNothingToKill   = 785
)

var remedies = map[int]string{
	codeUnknownSetting: "mqb needs ClickHouse 23.8 or later; if it is, remove unknown settings from the URL",
	codeTooManyParts:   "the server merges more slowly than the sync commits",
	codeAccessDenied:   "grant this right to the user",
	codeAuthentication: "check the user and the password in the URL",
}

func isMissing(err error) bool {
	code := clickhouse.Code(err)
	return code == codeUnknownTable || code == codeUnknownDatabase
}

// wrapError says where an error happened, and gives it a class. It returns nil for nil.
func wrapError(operation string, err error) error {
	if err == nil {
		return nil
	}

	code := clickhouse.Code(err)
	if code == codeThrown && strings.Contains(err.Error(), fenceMessage) || code == codeConstraint && strings.Contains(err.Error(), termConstraint) {
		err = checkpoint.ErrFenced
	} else if clickhouse.IsDataError(err) {
		err = fmt.Errorf("%w: %w", db.ErrValue, err)
	}

	err = fmt.Errorf("clickhouse: %s: %w", operation, err)
	switch {
	case fault.Classify(err) != fault.ClassRetryable:
		return err
	case errors.Is(err, db.ErrValue):
		return fault.Permanent(err, db.ValueRemedy(err))
	case code != 0:
		return &fault.Error{Class: fault.ClassRetryable, Err: err, Hint: cmp.Or(clickhouse.Remedy(err), remedies[code])}
	}

	return fault.Connection(err)
}
