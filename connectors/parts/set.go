package parts

import (
	"errors"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

// partSet has the unfinished parts of one range of records: one for each folder, and more after a wider
// schema or too many folders. Which record is in which part depends only on the accepted records and on
// the encoder's first state, so another owner makes the same parts.
type partSet struct {
	scratch *scratch
	encoder typed.FileEncoder
	maxOpen int

	parts []*setPart
	open  map[string]*setPart // by folder
	// spare is an open part without a folder. It gets one with its first accepted record.
	spare *setPart
	// round counts how often all open parts have ended.
	round          int
	begun          uint64
	records, bytes int64
	hasOverflowed  bool

	// receipt is set when the set is sealed.
	receipt *receipt
}

type setPart struct {
	content *scratchPart
	file    int // in the encoder
	folder  string
	round   int
	records int64
}

// add appends the first n of the messages [i, j) to a folder. A *typed.RecordError refuses the next one.
func (s *partSet) add(folder []byte, batch *message.Batch, i, j int) (n int, err error) {
	part := s.open[string(folder)]
	if part == nil {
		part = s.sparePart()
	}

	n, err = s.encoder.Append(part.file, batch, i, j)
	if n > 0 && part == s.spare {
		part.folder, s.spare = string(folder), nil
		s.parts, s.open[part.folder] = append(s.parts, part), part
	}

	part.records += int64(n)
	s.records += int64(n)
	for m := i; m < i+n; m++ {
		s.bytes += int64(len(batch.Payload(m))) + 1
	}

	switch {
	case errors.Is(err, typed.ErrWiderSchema) && len(s.open) > 0:
		return n, s.endParts()
	case err == nil && len(s.open) > s.maxOpen:
		s.hasOverflowed = true
		return n, s.endParts()
	}

	return n, err
}

func (s *partSet) sparePart() *setPart {
	if s.spare == nil {
		s.begun++
		content := s.scratch.newPart(s.begun)
		s.spare = &setPart{content: content, file: s.encoder.AddFile(content), round: s.round}
	}

	return s.spare
}

// endParts completes the open parts.
func (s *partSet) endParts() error {
	if err := s.encoder.EndFiles(); err != nil {
		return err
	}

	for _, part := range s.open {
		if err := part.content.end(); err != nil {
			return err
		}
	}

	clear(s.open)
	s.spare = nil
	s.round++
	return nil
}
