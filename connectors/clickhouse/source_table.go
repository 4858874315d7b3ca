package clickhouse

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// rowTable describes the rows that a reader selects.
type rowTable struct {
	table       *message.Table
	description []byte // of the server
	// needsUTC means that the server has to write times in UTC. By default it writes them in the zone of
	// their column, without an offset, so that one hour of each autumn has two meanings.
	needsUTC bool
	// timeFormat is the user's own date_time_output_format.
	timeFormat string
	// variants are the tables of rows whose texts aren't UTF-8, by these columns.
	variants map[string]*message.Table
}

// readTable describes the selected columns. It reports whether they have changed.
func (r *reader) readTable(ctx context.Context) (hasChanged bool, err error) {
	description, err := r.Describe(ctx, "(SELECT "+r.config.SelectColumns+" FROM "+r.config.tableName()+")")
	if err != nil || r.rows.table != nil && bytes.Equal(description, r.rows.description) {
		return false, err
	}

	columns, err := clickhouse.ParseDescription(description)
	if err != nil {
		return false, err
	}

	session, err := r.Query(ctx, "SELECT timezone(), getSetting('date_time_output_format')", url.Values{})
	if err != nil {
		return false, err
	}

	serverZone, timeFormat, _ := strings.Cut(strings.TrimSpace(string(session)), "\t")
	r.rows = rowTable{table: &message.Table{System: message.SystemClickHouse, Name: r.config.Table}, description: description, timeFormat: timeFormat}
	for _, sent := range columns {
		column := clickhouse.DescribeColumn(sent.Name, sent.Type)
		value := &column
		if column.Element != nil {
			value = column.Element
		}

		// Other outputs pass the payload on, so it has to keep its spelling.
		if value.Type == message.TypeInstant && !isInUTC(value.Native, serverZone) {
			if r.rows.needsUTC = r.spec.HasOnlyTypedOutputs(); !r.rows.needsUTC {
				value.Type = message.TypeTimestamp
			}
		}

		r.rows.table.Columns = append(r.rows.table.Columns, column)
	}

	return true, nil
}

// isInUTC reports whether the times of a type such as DateTime64(3, 'Europe/Berlin') are shown in UTC.
func isInUTC(typ, serverZone string) bool {
	zone := serverZone
	if parts := strings.Split(typ, "'"); len(parts) > 1 {
		zone = parts[1]
	}

	return slices.Contains([]string{"UTC", "UCT", "GMT", "Universal", "Zulu"}, strings.TrimPrefix(zone, "Etc/"))
}

// settings returns the settings of the query for rows.
func (t *rowTable) settings() url.Values {
	// Without the second one, NaN and infinity are null.
	settings := url.Values{"output_format_json_quote_64bit_integers": {"0"}, "output_format_json_quote_denormals": {"1"}}
	if t.needsUTC {
		settings.Set("date_time_output_format", "iso")
	}

	return settings
}

// maxVariants bounds the memory of a reader, since the rows decide which of their texts are binary.
const maxVariants = 256

// respellBytes writes the texts of a row that aren't UTF-8 in base64, and returns its table. A String
// may hold any bytes, and the server sends them as they are, which is not JSON.
func (t *rowTable) respellBytes(row []byte) ([]byte, *message.Table, error) {
	// With ASCII in place of other bytes, the values are valid and at the same places.
	masked := bytes.Clone(row)
	for i, b := range masked {
		if b >= utf8.RuneSelf {
			masked[i] = '?'
		}
	}

	var out, isBinary []byte
	copied := 0
	members, _ := jsontext.NewMembers(masked)
	for i := 0; i < len(t.table.Columns) && members.Next(); i++ {
		start, end := members.Span()
		if isBinary = append(isBinary, 0); utf8.Valid(row[start:end]) {
			continue
		}

		if column := &t.table.Columns[i]; column.Type != message.TypeText {
			return nil, nil, fmt.Errorf("column %s contains bytes that are not UTF-8 (read them as text with select_columns, for example with hex())", column.Name)
		}

		out = append(append(out, row[copied:start]...), '"')
		out = append(base64.StdEncoding.AppendEncode(out, jsontext.AppendUnescaped(nil, row[start+1:end-1])), '"')
		copied, isBinary[i] = end, 1
	}

	return append(out, row[copied:]...), t.variant(isBinary), nil
}

// variant returns the table in which the columns i with isBinary[i] are bytes.
func (t *rowTable) variant(isBinary []byte) *message.Table {
	if known := t.variants[string(isBinary)]; known != nil {
		return known
	}

	variant := &message.Table{System: t.table.System, Name: t.table.Name, Columns: slices.Clone(t.table.Columns)}
	for i, flag := range isBinary {
		if flag != 0 {
			variant.Columns[i].Type, variant.Columns[i].Spelling = message.TypeBytes, message.SpellingInvalidText
		}
	}

	if t.variants == nil || len(t.variants) == maxVariants {
		t.variants = map[string]*message.Table{}
	}

	t.variants[string(isBinary)] = variant
	return variant
}
