package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/message"
)

// Checksum is the CRC-32C of the decoded text of a file up to End. It leaves out zero bytes at the
// beginning, since all files of a log may have them. The zero value covers no text.
type Checksum struct {
	Zeros, End int64
	CRC        uint32
}

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	// sumBuffers are small enough for the processor's cache.
	sumBuffers = sync.Pool{New: func() any { return new([64 << 10]byte) }}
)

// HasText reports whether the checksum covers anything but zero bytes.
func (c Checksum) HasText() bool { return c.End > c.Zeros }

func (c Checksum) appendTo(b []byte) []byte {
	b = append(strconv.AppendInt(b, c.Zeros, 10), ':')
	b = append(strconv.AppendInt(b, c.End, 10), ':')
	return strconv.AppendUint(b, uint64(c.CRC), 16)
}

// MarshalText implements encoding.TextMarshaler.
func (c Checksum) MarshalText() ([]byte, error) { return c.appendTo(nil), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *Checksum) UnmarshalText(text []byte) error {
	if _, err := fmt.Sscanf(string(text), "%d:%d:%x", &c.Zeros, &c.End, &c.CRC); err != nil || c.Zeros < 0 || c.End < c.Zeros {
		return fmt.Errorf("%q is not a checksum", text)
	}

	return nil
}

// add continues the checksum with the next piece of a text, at most up to end. It reports whether more text may follow.
// inspect may be nil.
func (c *Checksum) add(ctx context.Context, text content.Reader, end int64, inspect func(piece []byte)) (hasMore bool, _ error) {
	buffer := sumBuffers.Get().(*[64 << 10]byte)
	defer sumBuffers.Put(buffer)

	n, isEnd, err := text.ReadAt(ctx, buffer[:min(int64(len(buffer)), end-c.End)], c.End)
	piece := buffer[:n]
	if !c.HasText() {
		piece = bytes.TrimLeft(piece, "\x00")
		c.Zeros += int64(n - len(piece))
	}

	if inspect != nil {
		inspect(piece)
	}

	c.End, c.CRC = c.End+int64(n), crc32.Update(c.CRC, castagnoli, piece)
	return !isEnd && err == nil, err
}

// Text describes the beginning of the text of a file.
type Text struct {
	Sum       Checksum
	HasRecord bool // a whole line follows the header
	IsBlank   bool // it has only zero bytes and line ends
	IsHeader  bool // nothing follows the header
	EndsLine  bool // a delimiter may precede Sum.End
	HasMore   bool // text follows Sum.End
	IsTorn    bool // it ends inside compressed or encrypted data
}

// SumText reads the text of f up to end. A text that can't be decoded ends there.
func (s *Input) SumText(ctx context.Context, f *os.File, end int64) (result Text, _ error) {
	budget := s.Budget
	if budget == nil {
		budget = message.NewBudget(message.DefaultBudget)
	}

	text, err := s.newContent(f, false, budget, defaultMaxRecordBytes, new(format.Findings))
	if err != nil {
		return result, nil //nolint:nilerr // its name shows another format
	}

	defer text.Close()
	result.IsBlank = true
	missing, delimiter := s.headerLines()+1, s.Config.ContentFormat().DelimiterBytes()
	inspect := func(piece []byte) {
		result.IsBlank = result.IsBlank && len(bytes.TrimLeft(piece, "\x00\r\n")) == 0
		if last := len(piece) - 1; last >= 0 {
			result.EndsLine = piece[last] == '\r' || bytes.HasSuffix(delimiter, piece[last:])
		}

		if missing > 0 {
			missing -= bytes.Count(piece, delimiter)
		}
	}

	for hasMore := true; hasMore && result.Sum.End < end; {
		hasMore, err = result.Sum.add(ctx, text, end, inspect)
		text.Release(result.Sum.End)
	}

	result.HasRecord = missing <= 0 && !result.IsBlank
	result.IsHeader = missing > 1 || missing == 1 && result.EndsLine && s.headerLines() > 0

	if err == nil {
		var n int
		n, _, err = text.ReadAt(ctx, make([]byte, 1), result.Sum.End)
		result.HasMore = n > 0
	}

	if err != nil || result.HasMore {
		return result, disk.ClassifyError(err)
	}

	// A failing disk must not make a file look like another one.
	err = text.EndError(true)
	if result.IsTorn = errors.Is(err, format.ErrTorn); errors.As(err, new(*os.PathError)) {
		return result, disk.ClassifyError(err)
	}

	return result, nil
}

func (s *Input) headerLines() (lines int) {
	if !s.Config.IsCSV() {
		return 0
	}

	if s.Config.CSV.Header {
		lines++
	}

	if skipped := s.Config.CSV.SkipRows; skipped != nil {
		lines += *skipped
	}

	return lines
}

// SumPositions gives positions a checksum. Call it before the first Read. If the reader continues at one that has none, its first
// batch reads a plain file again, and any other file remains without one.
// With skipsZeros, zero bytes at the beginning of the file belong to no record.
func (r *Reader) SumPositions(skipsZeros bool) {
	r.hasSum = r.sum.End > 0 || r.position.Offset == 0 || r.isPlainFile()
	r.skipsZeros = skipsZeros && !r.input.hasZeroBytes()
}

// hasZeroBytes reports whether the delimiter or the encoding has zero bytes.
func (s *Input) hasZeroBytes() bool {
	config := s.Config.ContentFormat()
	decoded, _ := io.ReadAll(format.NewTextReader(format.Config{Format: format.Raw, Encoding: config.Encoding}, strings.NewReader("ab"), new(format.Findings)))

	return string(decoded) != "ab" || bytes.IndexByte(config.DelimiterBytes(), 0) >= 0
}

// extendSum continues the checksum up to the position. It reads the text again, because records are decoded in place.
func (r *Reader) extendSum() error {
	sum, hasMore := r.sum, r.hasSum
	if !hasMore || sum.End >= r.position.Offset {
		return nil
	}

	var err error
	for hasMore && sum.End < r.position.Offset {
		hasMore, err = sum.add(r.life, r.content, r.position.Offset, nil)
	}

	if err != nil {
		return r.wrapError("read", err)
	}

	if sum.End < r.position.Offset {
		return r.truncatedError(sum.End)
	}

	if err := r.checkHead(); err != nil {
		return err
	}

	r.sum = sum
	return nil
}

// release frees the text before offset, except what the checksum still needs.
func (r *Reader) release(offset int64) {
	if r.hasSum {
		offset = min(offset, r.sum.End)
	}

	r.content.Release(offset)
}

// skipZeros moves the position over the zero bytes at the beginning of the file. A program that doesn't append
// leaves them when it writes to a log that was emptied.
func (r *Reader) skipZeros(ctx context.Context) error {
	for hasMore := true; hasMore; {
		sum := r.sum
		var err error
		if hasMore, err = sum.add(ctx, r.content, sum.End+disk.BlockBytes, nil); err != nil {
			return r.wrapError("read", err)
		}

		if err := r.checkHead(); err != nil {
			return err
		}

		r.sum, r.position.Offset = Checksum{Zeros: sum.Zeros, End: sum.Zeros}, sum.Zeros
		if r.release(sum.Zeros); sum.HasText() {
			break
		}
	}

	return nil
}
