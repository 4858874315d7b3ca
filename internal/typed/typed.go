// Package typed has the contracts of formats with a schema, such as Parquet and Avro. Each format has a
// subpackage, which maps its types to message.Column once, in both directions.
//
// Inside a route, a record of such a format is a JSON payload with a message.Table. All formats spell
// values alike:
//
//	integers, floats  42, 1.5, "NaN", "-Infinity"
//	decimals          "1.50", with all digits of the scale
//	bytes             base64
//	dates and times   "2024-01-31", "12:00:00.5", "2024-01-31T12:00:00.5", and with Z for an instant
//	nested values     see message.Nested
package typed

import (
	"errors"
	"io"

	"github.com/mqbridge/mqb/message"
)

// RecordError refuses one record. The records after it can still be read or written.
type RecordError struct{ Err error }

func (e *RecordError) Error() string { return e.Err.Error() }
func (e *RecordError) Unwrap() error { return e.Err }

// Codec converts single messages of one schema. Only one goroutine may use it. Each error refuses the
// message, names the field, and leaves dst as it was.
type Codec interface {
	// Table describes the results of Decode. It is nil if they aren't objects.
	Table() *message.Table
	// Decode appends the JSON of an encoded message.
	Decode(dst, data []byte) ([]byte, error)
	// Encode appends the encoding of a JSON payload, which row describes.
	Encode(dst, payload []byte, row message.Row) ([]byte, error)
}

// Place is where a record is in a file.
type Place struct {
	// Offset means something only to the format. It never falls, and is near the byte of the record.
	Offset int64
	// Record counts from 0.
	Record int64
}

// FileReader reads the records of one file. Only one goroutine may use it.
type FileReader interface {
	// Table describes the records. It is nil if they aren't objects.
	Table() *message.Table
	// Next appends the JSON of the next record, or returns io.EOF. After a *RecordError it continues with
	// the following record. Other errors are final, and wrap those of the file.
	Next(dst []byte) ([]byte, error)
	// JSONNulls returns the columns whose null in the last record is the JSON value. See message.Row.IsJSONNull.
	JSONNulls() []int
	// Place returns the place of the next record. A new reader can begin there.
	Place() Place
	Close()
}

// ErrWiderSchema says that a record needs a wider schema than the open files have.
var ErrWiderSchema = errors.New("the record needs a wider schema")

// FileEncoder writes the records of one run into sets of files. The files of a set are open together, and
// share one bound on memory. Only one goroutine may use it.
//
// A promised part may have to be made again. So which records it takes, and their schema, depend only on
// its State before the set and on the sequence of records, never on batches or on time.
type FileEncoder interface {
	// AddFile adds a file to the open set, and returns its number. Other goroutines may write to w, one at
	// a time, until EndFiles or Discard returns.
	AddFile(w io.Writer) int
	// Append adds the first n of the messages [i, j) to a file. A *RecordError refuses message i+n.
	// ErrWiderSchema asks for EndFiles before that message, and never happens while the set has no
	// records. Neither leaves a trace of the message. After other errors, call Discard.
	Append(file int, batch *message.Batch, i, j int) (n int, err error)
	// EndFiles completes the files of the set. A file without records gets no bytes.
	EndFiles() error
	// Discard gives up the open set, and ends all goroutines. The encoder returns to its State.
	Discard()
	// State returns the schema after the last EndFiles, for the encoder of a later run. It has at most 64 KiB.
	State() []byte
}
