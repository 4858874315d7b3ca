package records

import (
	"bytes"
	"context"
	"fmt"

	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
)

func (r *Reader) truncatedError(size int64) error {
	return disk.GapError(fmt.Errorf("%s was %w: it has %d bytes; the position is record %d at byte %d", r.file.Name(), ErrRewritten, size, r.position.Record, r.position.Offset))
}

// checkStart runs before a record is read. It checks that the file is still the same one,
// and moves the position over bytes that belong to no record.
func (r *Reader) checkStart(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	if ended, err := r.checkSize(ctx); ended || err != nil {
		return err
	}

	// The file may have been overwritten since the last batch, by one with the same head.
	if r.sum.HasText() && r.position.Offset == r.sum.End && r.isPlainFile() {
		r.positionChecked = false
	}

	if !r.positionChecked && r.position.Offset > r.sum.Zeros && !r.position.Unterminated {
		if err := r.checkDelimiter(ctx); err != nil {
			return err
		}
	}

	r.positionChecked = true
	r.position.AtEnd = false
	r.wasAtEnd = false
	if r.position.Unterminated {
		if err := r.skipLateLineEnd(ctx); err != nil {
			return err
		}
	}

	if r.skipsZeros && r.position.Offset == r.sum.End && !r.sum.HasText() {
		if err := r.skipZeros(ctx); err != nil {
			return err
		}
	}

	if r.position.Offset == 0 {
		return r.skipByteOrderMark(ctx)
	}

	return nil
}

// checkSize checks that the file reaches the position. ended means that nothing follows yet.
func (r *Reader) checkSize(ctx context.Context) (ended bool, err error) {
	size, exact, err := r.content.KnownSize()
	if err != nil {
		return false, r.wrapError("stat", err)
	}

	if exact && size < r.position.Offset {
		return false, r.truncatedError(size)
	}

	if (!exact || size > r.position.Offset) && !r.position.Unterminated {
		return false, nil
	}

	n, _, err := r.readAt(ctx, make([]byte, 1), r.position.Offset)
	if n > 0 || err != nil {
		return false, err
	}

	// A stream knows its size only now.
	if size, exact, err = r.content.KnownSize(); err == nil && exact && size < r.position.Offset {
		err = r.truncatedError(size)
	}

	return true, err
}

// checkDelimiter checks that a delimiter precedes the position, so that a record begins there.
func (r *Reader) checkDelimiter(ctx context.Context) error {
	delimiter := r.input.Config.ContentFormat().DelimiterBytes()
	before := make([]byte, min(int64(len(delimiter)), r.position.Offset))
	n, end, err := r.readAt(ctx, before, r.position.Offset-int64(len(before)))
	switch {
	case err != nil:
		return err
	case n == 0 && end:
		if err := r.content.EndError(true); err != nil {
			return r.wrapError("read", err)
		}

		size, _, err := r.content.KnownSize()
		if err != nil {
			return r.wrapError("stat", err)
		}

		return r.truncatedError(size)
	case r.indexLineEnd(before[:n], delimiter) != 0:
		return disk.GapError(fmt.Errorf("%s has changed: no record begins at the position, record %d at byte %d", r.file.Name(), r.position.Record, r.position.Offset))
	}

	return nil
}

// skipLateLineEnd skips the line end of a record that was delivered without one.
func (r *Reader) skipLateLineEnd(ctx context.Context) error {
	delimiter := r.input.Config.ContentFormat().DelimiterBytes()
	next := make([]byte, max(2, len(delimiter)))
	n, _, err := r.readAt(ctx, next, r.position.Offset)
	if err != nil {
		return err
	}

	switch {
	case r.indexLineEnd(next[:n], delimiter) == 0:
		r.position.Offset += int64(len(delimiter))
	case string(next[:min(n, 2)]) == "\r\n" && string(delimiter) == "\n":
		r.position.Offset += 2
	default:
		return disk.GapError(fmt.Errorf("%s: record %d was the last line, without a line end, and has grown since it was read (byte %d)",
			r.file.Name(), r.position.Record-1, r.position.Offset))
	}

	r.position.Unterminated = false
	return nil
}

// skipByteOrderMark skips a byte order mark, which a pipe may deliver in pieces.
func (r *Reader) skipByteOrderMark(ctx context.Context) error {
	start := make([]byte, len(format.BOM))
	n := 0
	for end := false; !end && n < len(start) && bytes.HasPrefix(format.BOM, start[:n]); {
		var more int
		var err error
		if more, end, err = r.readAt(ctx, start[n:], int64(n)); err != nil {
			return err
		}

		n += more
	}

	if bytes.Equal(start[:n], format.BOM) {
		r.position.Offset = int64(n)
	}

	return nil
}
