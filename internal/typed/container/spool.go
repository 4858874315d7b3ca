package container

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"iter"
	"math"

	"github.com/zeebo/xxh3"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// allRecords is the Segment.Keep of a segment that lost no records.
const allRecords = math.MaxInt64

// segmentHeaderBytes is the size of a Segment in a spool.
const segmentHeaderBytes = 16

// Segment describes one whole Parquet or Avro file in a spool.
type Segment struct {
	Size int64 `json:"size"`
	// Keep is how many of its records count.
	Keep int64 `json:"keep"`
}

// SpoolState is what a later run needs to continue a spool.
type SpoolState struct {
	Length int64 `json:"length,omitempty"`
	// First has no header in the spool, so that a spool with one segment is the finished file.
	First Segment `json:"first,omitzero"`
	// Schema is the State of the encoder.
	Schema []byte `json:"schema,omitempty"`
	// KeepsTypes means that the file existed before. One odd value must not turn its numbers into text.
	KeepsTypes bool `json:"keeps_types,omitempty"`
	// Checksum is the sum of the hashes of all messages, also of those in the visible file. It is 0 if some are unknown.
	Checksum uint64 `json:"checksum,omitempty,string"`
	// Respellings are warnings about columns that have become text since the last Join.
	Respellings []string `json:"respellings,omitempty"`
}

// Cleared returns the state without its records.
func (s SpoolState) Cleared() SpoolState {
	return SpoolState{Schema: s.Schema, KeepsTypes: s.KeepsTypes, Checksum: s.Checksum}
}

// IsOneFile reports whether the spool needs no Join.
func (s SpoolState) IsOneFile() bool { return s.Length == s.First.Size && s.First.Keep == allRecords }

// SpoolFile stores a spool.
type SpoolFile interface {
	io.ReaderAt
	io.WriterAt
}

// Spool collects the records of one file, which Join then makes. Unlike that file, it can be cut off at each
// commit, and its schema can widen: both end a segment. Only one goroutine may use it.
type Spool struct {
	options     Options
	file        SpoolFile
	encoder     typed.FileEncoder
	state       SpoolState
	hasChecksum bool

	recent []recentSegment  // since the last Flush
	writer *io.OffsetWriter // of the last of them, while it is open
	// held has hashes of the messages that the encoder took during a refused Write.
	held []uint64
}

type recentSegment struct {
	Segment
	offset, records int64
}

// NewSpool continues a spool. base is the file that the records will be added to, and may be empty.
func NewSpool(ctx context.Context, options Options, file SpoolFile, state SpoolState, base *io.SectionReader) (_ *Spool, err error) {
	hasChecksum := state.Checksum != 0 || base.Size() == 0 && state.Length == 0
	if base.Size() > 0 && len(state.Schema) == 0 {
		state.KeepsTypes = true
		if options, state.Schema, err = options.adopt(ctx, base); err != nil {
			return nil, err
		}
	}

	encoder, err := options.NewEncoder(state.Schema)
	if err != nil {
		return nil, err
	}

	s := &Spool{options: options, file: file, encoder: encoder, state: state, hasChecksum: hasChecksum}
	if widening, ok := encoder.(*tabular.Encoder); ok {
		widening.KeepsSpellings = !s.canReread()
		if state.KeepsTypes {
			widening.PinTypes()
		}
	}

	return s, nil
}

// Write adds messages [i, j). After a *fault.RowsError, it has added none. Other errors are final.
//
// An encoder can't give records back. But the next Write usually has the same messages without the refused
// ones, so they stay in the encoder until it is clear that they don't count.
func (s *Spool) Write(batch *message.Batch, i, j int) error {
	next := i
	for ; len(s.held) > 0 && next < j && s.held[0] == hashMessage(batch, next); next++ {
		s.held = s.held[1:]
	}

	if err := s.retractHeld(); err != nil {
		return err
	}

	var refused fault.RowsError
	for next < j {
		s.beginSegment()
		n, err := s.encoder.Append(0, batch, next, j)
		s.recent[len(s.recent)-1].records += int64(n)
		next += n

		if bad, ok := errors.AsType[*typed.RecordError](err); ok {
			refused.Add(next, bad.Err)
			next, err = next+1, nil
		} else if errors.Is(err, typed.ErrWiderSchema) {
			err = s.endSegment()
		}

		if err != nil {
			return err
		}
	}

	if len(refused.Rows) > 0 {
		s.hold(batch, i, j, refused.Rows)
		return refused.AsError()
	}

	for ; i < j && s.hasChecksum; i++ {
		s.state.Checksum += hashMessage(batch, i)
	}

	return nil
}

func (s *Spool) hold(batch *message.Batch, i, j int, refused []fault.RowError) {
	for ; i < j; i++ {
		if len(refused) > 0 && refused[0].Index == i {
			refused = refused[1:]
		} else {
			s.held = append(s.held, hashMessage(batch, i))
		}
	}
}

func hashMessage(batch *message.Batch, i int) uint64 {
	return xxh3.HashSeed(batch.Payload(i), uint64(batch.Msg(i).Ordinal))
}

// retractHeld makes Join leave out the held records, which are the last ones.
func (s *Spool) retractHeld() error {
	left := int64(len(s.held))
	if left == 0 {
		return nil
	}

	for i := len(s.recent) - 1; left > 0; i-- {
		segment := &s.recent[i]
		n := min(left, segment.records)
		segment.records -= n
		segment.Keep = segment.records
		left -= n
	}

	s.held = nil
	return s.endSegment()
}

func (s *Spool) beginSegment() {
	if s.writer != nil {
		return
	}

	offset := s.state.Length
	if offset > 0 {
		offset += segmentHeaderBytes
	}

	s.recent = append(s.recent, recentSegment{Segment: Segment{Keep: allRecords}, offset: offset})
	s.writer = io.NewOffsetWriter(s.file, offset)
	s.encoder.AddFile(s.writer)
}

func (s *Spool) endSegment() error {
	if s.writer == nil {
		return nil
	}

	if err := s.encoder.EndFiles(); err != nil {
		return err
	}

	s.noteRespellings()
	last := &s.recent[len(s.recent)-1]
	last.Size, _ = s.writer.Seek(0, io.SeekCurrent) // it only returns a number
	s.writer = nil
	if last.Size == 0 {
		s.recent = s.recent[:len(s.recent)-1]
		return nil
	}

	s.state.Length, s.state.Schema = last.offset+last.Size, s.encoder.State()
	return nil
}

// Flush writes all records to the file of the spool.
func (s *Spool) Flush() (SpoolState, error) {
	if err := s.retractHeld(); err != nil {
		return SpoolState{}, err
	}

	if err := s.endSegment(); err != nil {
		return SpoolState{}, err
	}

	for _, segment := range s.recent {
		if segment.offset == 0 {
			s.state.First = segment.Segment
		} else if err := binary.Write(io.NewOffsetWriter(s.file, segment.offset-segmentHeaderBytes), binary.BigEndian, segment.Segment); err != nil {
			return SpoolState{}, err
		}
	}

	s.recent = s.recent[:0]
	return s.state, nil
}

// Clear forgets the flushed records, but not their schema.
func (s *Spool) Clear() { s.state = s.state.Cleared() }

// Close ends the goroutines of the encoder.
func (s *Spool) Close() { s.encoder.Discard() }

// segmentFile is a file of which the first keep records count.
type segmentFile struct {
	*io.SectionReader
	keep int64
}

// segments lists the flushed segments. An error ends the list.
func (s *Spool) segments() iter.Seq2[segmentFile, error] {
	return func(yield func(segmentFile, error) bool) {
		for segment, offset := s.state.First, int64(0); s.state.Length > 0; offset += segmentHeaderBytes {
			if segment.Size <= 0 || segment.Size > s.state.Length-offset || segment.Keep < 0 {
				yield(segmentFile{}, errors.New("the spool is damaged"))
				return
			}

			file := segmentFile{io.NewSectionReader(s.file, offset, segment.Size), segment.Keep}
			if offset += segment.Size; !yield(file, nil) || offset == s.state.Length {
				return
			}

			if err := binary.Read(io.NewSectionReader(s.file, offset, segmentHeaderBytes), binary.BigEndian, &segment); err != nil {
				yield(segmentFile{}, err)
				return
			}
		}
	}
}
