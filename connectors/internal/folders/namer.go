package folders

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/unicode15"
	"github.com/mqbridge/mqb/message"
)

// NullValue stands for a missing, null or empty value in the name of a folder.
const NullValue = "__HIVE_DEFAULT_PARTITION__"

// File systems take 255 bytes for a name, and object stores 1,024 for a key with its prefix and part.
const (
	maxNameBytes = 255
	maxPathBytes = 600
)

var instantColumn = &message.Column{Type: message.TypeInstant, Scale: 9}

// Namer finds the folders of records without allocating. Only one goroutine may use it.
type Namer struct {
	layout    *Layout
	log       *slog.Logger
	converter colconv.Converter
	path      []byte

	// columns has the column of each level in table, or nil.
	table     *message.Table
	columns   []*message.Column
	hasWarned []bool
}

// NewNamer returns the Namer of a run. log may be nil.
func (l *Layout) NewNamer(log *slog.Logger) *Namer {
	return &Namer{
		layout: l, log: log, converter: colconv.Converter{ReadsAllTimes: true},
		columns: make([]*message.Column, len(l.levels)), hasWarned: make([]bool, len(l.levels)),
	}
}

// Folder returns the path for message i, which ends with a slash. It is valid until the next call. An
// error refuses the message.
func (n *Namer) Folder(batch *message.Batch, i int) ([]byte, error) {
	if table := batch.Row(i).Table; table != n.table {
		n.findColumns(table)
	}

	n.path = n.path[:0]
	for k := range n.layout.levels {
		if err := n.appendLevel(k, batch, i); err != nil {
			return nil, fmt.Errorf("folders: field %s %w", n.layout.levels[k].field, err)
		}
	}

	return n.path, nil
}

func (n *Namer) findColumns(table *message.Table) {
	clear(n.columns)
	if n.table = table; table == nil {
		return
	}

	for k := range n.columns {
		n.columns[k] = table.Rest
		if at := n.layout.levels[k].token.ColumnIn(table); at >= 0 {
			n.columns[k] = &table.Columns[at]
		}
	}
}

func (n *Namer) appendLevel(k int, batch *message.Batch, i int) error {
	value, err := n.readValue(k, batch, i)
	if err != nil {
		return err
	}

	level, start := &n.layout.levels[k], len(n.path)
	n.path = append(append(n.path, level.name...), '=')
	switch {
	case len(value.Text) == 0:
		n.path = append(n.path, NullValue...)
		n.warnOfNull(k)
	case level.unit > 0:
		at, ok := n.timeOf(value)
		if !ok {
			return fmt.Errorf("has the value %.60q, which is not a time (use ISO 8601 or a Unix time, or convert it in an earlier step)", value.Text)
		}

		n.path = at.AppendFormat(n.path, level.timeLayout)
	case value.Type == message.TypeArray, value.Type == message.TypeJSON && (value.Text[0] == '{' || value.Text[0] == '['):
		return errors.New("is an object or an array (name a field inside it)")
	default:
		n.path = appendEscaped(n.path, value.Text[:min(len(value.Text), maxNameBytes)])
	}

	if len(n.path)-start > maxNameBytes || len(n.path) >= maxPathBytes {
		return fmt.Errorf("is too long: a folder has at most %d bytes, and all folders %d (shorten or hash it in an earlier step)", maxNameBytes, maxPathBytes)
	}

	n.path = append(n.path, '/')
	return nil
}

func (n *Namer) readValue(k int, batch *message.Batch, i int) (colconv.Value, error) {
	token := &n.layout.levels[k].token
	if token.Namespace == "metadata" {
		text, _ := batch.Meta(i, token.Selector)
		return colconv.Untyped(text), nil
	}

	// The search doesn't check the JSON that it passes or finds.
	found, ok := token.Value(batch, i, "")
	raw, payload := unsafe.Slice(unsafe.StringData(found.Raw), len(found.Raw)), batch.Payload(i)
	switch {
	case ok && jsontext.Valid(raw):
		return n.converter.Read(raw, n.columns[k])
	case len(payload) > 0 && !jsontext.Valid(payload):
		return colconv.Value{}, jsontext.HintAtParse(errors.New("can't be read, because the payload is not JSON"), payload)
	}

	return colconv.Value{}, nil
}

// warnOfNull warns once for each level, since the name of its field may be misspelled.
func (n *Namer) warnOfNull(k int) {
	if n.hasWarned[k] || n.log == nil {
		return
	}

	n.hasWarned[k] = true
	level := &n.layout.levels[k]
	n.log.Warn("records without a value in "+level.field+" go to the folder "+level.name+"="+NullValue, logging.Surprise)
}

// timeOf returns the time in the zone of the folders. A time without a zone stays as it is written.
func (n *Namer) timeOf(value colconv.Value) (time.Time, bool) {
	if jsontext.IsNumber(value.Text) {
		at, ok := parseUnixTime(value.Text)
		return at.In(n.layout.zone), ok
	}

	value, err := n.converter.Fit(value, instantColumn)
	if err != nil {
		return time.Time{}, false
	}

	moment, isMoment := value.Moment()
	at, isDay := moment.Time()
	if value.Type == message.TypeInstant {
		at = at.In(n.layout.zone)
	}

	return at, isMoment && isDay
}

// parseUnixTime tells seconds, milli-, micro- and nanoseconds by the number of digits. That is
// unambiguous from 1973 to 2286, and excludes dates such as 20261225 and 20261225120000.
func parseUnixTime(number []byte) (time.Time, bool) {
	whole, _, _ := bytes.Cut(number, []byte("."))
	if len(whole) < 9 || len(whole) > 19 || len(whole)%3 == 2 || bytes.ContainsAny(number, "-eE") {
		return time.Time{}, false
	}

	seconds, err := strconv.ParseInt(string(whole[:9+len(whole)%3]), 10, 64)
	return time.Unix(seconds, 0), err == nil
}

// appendEscaped writes a value so that it stays one name, and is no pattern. Letters beyond ASCII stay
// as they are, because Hive and Spark don't decode their escapes as UTF-8.
func appendEscaped(dst, value []byte) []byte {
	const hex = "0123456789ABCDEF"

	looksNull := string(value) == NullValue || bytes.EqualFold(value, []byte("null"))
	for at := 0; at < len(value); {
		letter, size := utf8.DecodeRune(value[at:])
		isPlain := letter != utf8.RuneError && unicode15.IsPrint(letter) && !strings.ContainsRune(" \"#$%&'*+,/:;<=>?@[\\]^`{|}", letter)
		if at == 0 && looksNull || at == len(value)-1 && letter == '.' { // Azure and Windows drop a final dot
			isPlain = false
		}

		for _, b := range value[at : at+size] {
			if isPlain {
				dst = append(dst, b)
			} else {
				dst = append(dst, '%', hex[b>>4], hex[b&15])
			}
		}

		at += size
	}

	return dst
}
