package filesource

import (
	"bytes"
	"context"
	"math"
	"os"
	"sync"

	"github.com/mqbridge/mqb/connectors/internal/records"
	"github.com/mqbridge/mqb/internal/lib/compress"
)

// Names and times only choose the files to look at. A file of another name is the one that was read if it has the
// same inode and creation time, or the same text. Exports often share their first 4 KiB, and reuse inodes.

// fileTrace is what a position knows about a file.
type fileTrace struct {
	ID   records.Identity `json:"file"`
	Born int64            `json:"born,omitempty"`
	// Sum has no text if the file had no record, or if an older release began it.
	Sum records.Checksum `json:"sum,omitzero"`

	// TrustsHead lets the first 4 KiB stand in for a Sum without text.
	TrustsHead bool `json:"trusts_head,omitempty"`

	offset     int64
	isAfterRow bool // a line end precedes offset
}

// textMatch says how a file compares with the text of a trace.
type textMatch int

const (
	otherText   textMatch = iota
	shorterText           // it has the same head, and ends too soon to tell more
	sameText
	longerText
)

// compareText reads f as far as the trace reaches. It also returns the checksum of that.
func (s *Source) compareText(ctx context.Context, f *os.File, trace fileTrace) (textMatch, records.Checksum, error) {
	if !trace.Sum.HasText() && !trace.TrustsHead || !s.isCopy(f, trace.ID) && !s.isPacked(f, trace.ID) {
		return otherText, records.Checksum{}, nil
	}

	end := max(trace.offset, trace.ID.Zeros+1)
	if trace.Sum.HasText() {
		end = trace.Sum.End
	}

	text, err := s.sumText(ctx, f, end)
	switch {
	case err != nil, text.IsBlank && !trace.TrustsHead:
		return otherText, text.Sum, err
	case !trace.Sum.HasText() && trace.ID.Zeros > 0 && (!text.Sum.HasText() || text.Sum.Zeros != trace.ID.Zeros):
		return otherText, text.Sum, nil
	case trace.Sum.HasText() && (!text.Sum.HasText() || text.Sum.Zeros != trace.Sum.Zeros):
		return otherText, text.Sum, nil
	case text.Sum.End < end:
		return shorterText, text.Sum, nil
	case trace.Sum.HasText() && text.Sum != trace.Sum, !trace.Sum.HasText() && trace.isAfterRow && !text.EndsLine:
		return otherText, text.Sum, nil
	case text.HasMore:
		return longerText, text.Sum, nil
	}

	return sameText, text.Sum, nil
}

// hasText reports whether f has all the text of a trace.
func (s *Source) hasText(ctx context.Context, f *os.File, trace fileTrace) (bool, error) {
	match, _, err := s.compareText(ctx, f, trace)
	return match >= sameText || match == shorterText && !trace.Sum.HasText(), err
}

// isRenamed reports whether f is the very file of a trace. If the file system has no creation times, the text decides.
func (s *Source) isRenamed(ctx context.Context, f *os.File, trace fileTrace) (bool, error) {
	if !s.isSame(f, trace.ID) {
		return false, nil
	}

	if born := birthTime(f); born != 0 && trace.Born != 0 {
		return born == trace.Born, nil
	}

	if !trace.Sum.HasText() && !trace.isAfterRow {
		return trace.ID.HeadLen > 0 || trace.TrustsHead, nil
	}

	return s.hasText(ctx, f, trace)
}

// isOnlyHeader reports whether a trace knows no more of f than its header, which other exports have too.
func (s *Source) isOnlyHeader(ctx context.Context, f *os.File, trace fileTrace) (bool, error) {
	if trace.Sum.HasText() {
		return false, nil
	}

	head, err := s.sumText(ctx, f, trace.ID.HeadLen)
	return head.IsHeader, err
}

// isMoved reports whether f is the file of a trace after it was renamed or compressed.
func (s *Source) isMoved(ctx context.Context, f *os.File, trace fileTrace) (bool, error) {
	if isRenamed, err := s.isRenamed(ctx, f, trace); isRenamed || err != nil || !s.isPacked(f, trace.ID) {
		return isRenamed, err
	}

	return s.hasText(ctx, f, trace)
}

// hasInodeOf reports whether f is the file of a trace, whatever it holds by now.
func (s *Source) hasInodeOf(f *os.File, trace fileTrace) bool {
	id, err := records.ReadIdentity(f, s.Shared, 0)
	born := birthTime(f)

	return err == nil && id.HasInodeOf(trace.ID) && (born == trace.Born || born == 0 || trace.Born == 0)
}

// isOriginal reports whether f has the inode, the creation time and the head of a trace.
func (s *Source) isOriginal(f *os.File, trace fileTrace) bool {
	return s.isSame(f, trace.ID) && s.hasInodeOf(f, trace)
}

// isContinued reports whether the file at a path continues a trace. A new file that has got its inode must have its text too.
func (s *Source) isContinued(ctx context.Context, f *os.File, trace fileTrace) (bool, error) {
	if isSame := s.isSame(f, trace.ID); !isSame || s.hasInodeOf(f, trace) {
		return isSame, nil
	}

	trace.TrustsHead = true
	return s.hasText(ctx, f, trace)
}

// beginsWith reports whether the plain file all begins with the whole text of part.
func (s *Source) beginsWith(ctx context.Context, all, part *os.File) (bool, error) {
	if !s.sharesEnds(all, part) {
		return false, nil
	}

	whole, err := s.sumText(ctx, part, math.MaxInt64)
	if err != nil {
		return false, err
	}

	beginning, err := s.sumText(ctx, all, whole.Sum.End)
	return beginning.Sum == whole.Sum, err
}

// sharesEnds is a quick test before beginsWith. It compares the first 4 KiB of part, and the last ones unless it is compressed.
func (s *Source) sharesEnds(all, part *os.File) bool {
	hasAt := func(offset int64, want []byte) bool { return bytes.Equal(readAt(all, offset, int64(len(want))), want) }
	tail := max(sizeOf(part)-records.HeadBytes, 0)

	return hasAt(0, s.readHead(part)) && (compress.OfPath(part.Name()) != compress.None || hasAt(tail, readAt(part, tail, records.HeadBytes)))
}

// readAt returns as many of the bytes as can be read.
func readAt(f *os.File, offset, size int64) []byte {
	found := make([]byte, size)
	n, _ := f.ReadAt(found, offset)
	return found[:n]
}

// sizeOf returns 0 if the size is unknown.
func sizeOf(f *os.File) int64 {
	if info, err := f.Stat(); err == nil {
		return info.Size()
	}

	return 0
}

const (
	maxKnownTexts = 1024
	// smallText is the size below which reading a file again is cheap.
	smallText = 64 << 10
)

// knownTexts remembers checksums, since a partition that waits asks for the same ones twice a second.
type knownTexts struct {
	mu    sync.Mutex
	texts map[textKey]records.Text
}

type textKey struct {
	id                        records.Identity
	born, size, modified, end int64
}

func (s *Source) sumText(ctx context.Context, f *os.File, end int64) (records.Text, error) {
	info, err := f.Stat()
	if err != nil {
		return records.Text{}, err
	}

	if info.Size() < smallText {
		return s.SumText(ctx, f, end)
	}

	key := textKey{born: birthTime(f), size: info.Size(), modified: info.ModTime().UnixNano(), end: end}
	if key.id, err = records.ReadHead(f, s.Shared, records.HeadBytes); err != nil {
		return records.Text{}, err
	}

	text, isKnown := s.known.load(key)
	if !isKnown {
		if text, err = s.SumText(ctx, f, end); err == nil {
			s.known.store(key, text)
		}
	}

	return text, err
}

func (k *knownTexts) load(key textKey) (records.Text, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()

	text, isKnown := k.texts[key]
	return text, isKnown
}

func (k *knownTexts) store(key textKey, text records.Text) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.texts == nil || len(k.texts) == maxKnownTexts {
		k.texts = map[textKey]records.Text{}
	}

	k.texts[key] = text
}
