package format

import (
	"log/slog"
	"sync/atomic"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/backup"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/message/envelope"
	"github.com/mqbridge/mqb/route"
)

// Encoder writes messages in the format of a sink. Only one goroutine may use it. It allocates
// nothing per message.
type Encoder struct {
	format    string
	delimiter []byte
	csv       *csvEncoder // format csv only
	identity  message.Identity
	idText    []byte
	// keepsID: the route sets ids with the middleware id. As in mq-bridge, they are metadata.
	keepsID bool
	// listsBytes: a payload that isn't text becomes an array of bytes, not base64.
	listsBytes bool
	// showsText: a payload that isn't JSON stays readable in format json, since people fix dead letters.
	showsText bool
	// previewSeed is set by NewPreviewEncoder.
	previewSeed []byte
	isFaithful  bool
	// warnedOfKeys is shared by the runs of an output. It is nil if there is nothing to say.
	warnedOfKeys *atomic.Bool
	log          *slog.Logger
}

// NewEncoder returns the Encoder of a run.
func NewEncoder(cfg Config, claim connectors.Claim) (*Encoder, error) {
	e := &Encoder{format: cfg.Name(), delimiter: cfg.DelimiterBytes(), identity: claim.Identity()}
	e.isFaithful, e.warnedOfKeys, e.log = cfg.Faithful, cfg.warnedOfKeys, claim.Log
	e.keepsID = claim.Spec != nil && claim.Spec.HasMiddleware("id")
	e.listsBytes = cfg.Format == "text" || cfg.Format == "envelope_text"
	e.showsText = e.format == JSON && claim.Leg == connectors.LegDeadLetters
	if e.format == CSV {
		var err error
		if e.csv, err = newCSVEncoder(cfg.CSV, claim); err != nil {
			return nil, err
		}

		e.csv.rowEnd, e.csv.customEnd = cfg.configuredDelimiter(), string(e.delimiter) != "\n"
		e.csv.markFirstBytes()
	}

	return e, nil
}

// FramedBlock returns messages [i, j) with their delimiters directly from b, if they already have
// the right format. Otherwise it returns nil.
func (e *Encoder) FramedBlock(b *message.Batch, i, j int) []byte {
	if string(e.delimiter) != "\n" || e.format != Raw {
		return nil
	}

	return b.Lines(i, j)
}

// Append appends messages [i, j). It skips and returns those that the format cannot hold.
func (e *Encoder) Append(dst []byte, b *message.Batch, i, j int) ([]byte, *connectors.RowsError) {
	var refused *connectors.RowsError
	for m := i; m < j; m++ {
		var err error
		if dst, err = e.appendMessage(dst, b, m); err != nil {
			if refused == nil {
				refused = new(connectors.RowsError)
			}

			refused.Add(m, err)
		}
	}

	return dst, refused
}

// AppendAllOrNone is like Append, but appends nothing if it refuses a message.
func (e *Encoder) AppendAllOrNone(dst []byte, b *message.Batch, i, j int) ([]byte, *connectors.RowsError) {
	hadHeader := e.HasHeader()
	out, refused := e.Append(dst, b, i, j)
	if refused == nil {
		return out, nil
	}

	if !hadHeader {
		e.StartFile()
	}

	return out[:len(dst)], refused
}

// KeepFields makes csv refuse a record with a field that has no column, unless csv.columns leaves it out.
func (e *Encoder) KeepFields() {
	if e.csv != nil {
		e.csv.keepsFields = true
	}
}

// SetIdentity says whose messages follow, if several partitions share the Encoder.
func (e *Encoder) SetIdentity(identity message.Identity) { e.identity = identity }

// Delimiter returns the bytes that end a record.
func (e *Encoder) Delimiter() []byte { return e.delimiter }

// appendMessage appends message m and its delimiter. An error refuses the message and leaves dst as
// it was.
func (e *Encoder) appendMessage(dst []byte, b *message.Batch, m int) ([]byte, error) {
	switch e.format {
	case Normal, JSON:
		if e.isFaithful {
			return endEnvelope(backup.Append(dst, b, m, e.messageID(b, m), e.format == JSON), len(dst), e.delimiter)
		}

		if e.warnedOfKeys != nil && e.log != nil && b.Key(m) != nil {
			e.warnOfKeys()
		}

		if e.previewSeed != nil {
			return e.appendPreviewEnvelope(dst, b, m), nil
		}

		if payload := b.Payload(m); e.showsText && !jsontext.Valid(payload) && utf8.Valid(payload) {
			return endEnvelope(envelope.AppendText(dst, b, m, e.messageID(b, m), e.keepsID), len(dst), e.delimiter)
		}

		asJSON := e.format == JSON || e.listsBytes && !utf8.Valid(b.Payload(m))
		out := envelope.Append(dst, b, m, e.messageID(b, m), asJSON, e.keepsID)
		return endEnvelope(out, len(dst), e.delimiter)
	case CSV:
		e.csv.setRow(b.Row(m))
		return e.csv.appendRecord(dst, b.Payload(m))
	}

	return append(append(dst, b.Payload(m)...), e.delimiter...), nil
}

func (e *Encoder) warnOfKeys() {
	if !e.warnedOfKeys.Swap(true) {
		e.log.Warn("these envelopes drop the keys, times and partitions of the records, and change repeated or binary headers (to keep them, set faithful_copy: true, or use copy --faithful)", logging.Surprise)
	}

	e.warnedOfKeys = nil
}

// messageID returns the id for a message that has none, in the form of a UUID.
func (e *Encoder) messageID(b *message.Batch, m int) []byte {
	raw := route.MessageID(b, m, e.identity)
	e.idText = envelope.AppendUUID(e.idText[:0], raw[:])
	return e.idText
}

// HasHeader reports whether the file has its header, or needs none.
func (e *Encoder) HasHeader() bool { return e.csv == nil || e.csv.headerDone }

// EmptyFile returns the content of a file without records: a csv header, if csv.columns or the table has the names.
func (e *Encoder) EmptyFile(table *message.Table) []byte {
	if e.HasHeader() {
		return nil
	}

	if len(e.csv.columns) == 0 && table != nil {
		e.csv.setColumns(lists.Map(table.Columns, func(column message.Column) string { return column.Name }))
	}

	if len(e.csv.columns) > 0 {
		e.csv.appendHeader()
	}

	return e.csv.output
}

// StartFile forgets the header of the previous file.
func (e *Encoder) StartFile() {
	if e.csv != nil {
		e.csv.startFile()
	}
}
