package records

import (
	"context"
	"errors"
	"fmt"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
)

// rejectRecord passes a bad record to the on_error rule of the route. Without an error, the record
// is counted and reading continues.
func (r *Reader) rejectRecord(ctx context.Context, b *message.Batch, place int64, payload []byte, cause error) error {
	where, err := r.describePlace(place)
	if err != nil {
		return err
	}

	bad := connectors.BadRecord{
		Ordinal: r.position.Record,
		Place:   where,
		Err:     cause,
		// Cut the payload to a length that every run has read at this point. So the payload is
		// always the same.
		Payload: payload[:min(int64(len(payload)), r.maxRecordBytes)],
	}
	if r.claim.Reject == nil {
		return &connectors.Error{Class: connectors.ClassData, Err: fmt.Errorf("%s: %w", bad.Place, bad.Err)}
	}

	if err := r.claim.Reject(ctx, bad); err != nil {
		return err
	}

	b.Read++
	b.Dropped++
	return nil
}

// describePlace names an offset in the next record for messages.
func (r *Reader) describePlace(offset int64) (string, error) {
	if r.carriageReturns { // content counts only line feeds
		return fmt.Sprintf("%s: record %d (byte %d)", r.file.Name(), r.position.Record+1, offset), nil
	}

	line, err := r.lineNumber(offset)
	if r.findings.Values.Load() {
		if inFile := r.valueLine(offset); inFile > 0 {
			return fmt.Sprintf("%s:%d: JSON value %d", r.file.Name(), inFile, line), err
		}

		return fmt.Sprintf("%s: JSON value %d", r.file.Name(), line), err
	}

	return fmt.Sprintf("%s:%d (byte %d)", r.file.Name(), line, offset), err
}

// encodingError says that a record is not valid in the encoding of its file.
func (r *Reader) encodingError() error {
	if name := r.findings.Encoding.Load(); name != nil {
		return fmt.Errorf("the text is not valid %s (set encoding to the encoding of the file)", *name)
	}

	return errors.New("the text is not UTF-8 (set encoding to the encoding of the file, for example windows-1252)")
}

func (r *Reader) tooLargeError() error {
	return fmt.Errorf("the record has more than %d bytes (max_record_bytes)", r.maxRecordBytes)
}

// lineNumber returns the number of the line at offset, starting at 1.
func (r *Reader) lineNumber(offset int64) (int64, error) {
	n, err := r.content.CountLines(offset)
	if err != nil {
		return 0, r.wrapError("read", err)
	}

	return n + 1, nil
}
