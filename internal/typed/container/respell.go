package container

import (
	"context"
	"errors"
	"io"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// noteRespellings adds those of the last segment to the state, which has to stay small.
func (s *Spool) noteRespellings() {
	const maxWarnings, maxWarningBytes = 8, 500

	if widening, ok := s.encoder.(*tabular.Encoder); ok {
		for _, warning := range widening.Respellings() {
			if len(s.state.Respellings) < maxWarnings {
				s.state.Respellings = append(s.state.Respellings, warning[:min(len(warning), maxWarningBytes)])
			}
		}
	}
}

func (s *Spool) canReread() bool {
	return s.hasChecksum && s.options.Shared != nil && s.options.Shared.Reread != nil
}

// restoreSpellings makes the whole file from the input again, if a column has become text. If the input doesn't
// have exactly the records of the file, it warns and returns nil.
func (s *Spool) restoreSpellings(ctx context.Context, scratch SpoolFile) (*io.SectionReader, error) {
	if len(s.state.Respellings) == 0 {
		return nil, nil
	}

	if s.canReread() {
		if file, err := s.encodeInput(ctx, scratch); file != nil || err != nil {
			return file, err
		}
	}

	if log := s.options.Log; log != nil {
		for _, warning := range s.state.Respellings {
			log.Warn(warning, logging.Surprise)
		}
	}

	return nil, nil
}

// encodeInput encodes the input up to the record with which it has the checksum of the file. It returns nil
// if there is no such record.
func (s *Spool) encodeInput(ctx context.Context, scratch SpoolFile) (*io.SectionReader, error) {
	encoder, err := s.options.silent().newTabular(s.state.Schema)
	if err != nil {
		return nil, err
	}
	defer encoder.Discard()

	out, missing := io.NewOffsetWriter(scratch, 0), s.state.Checksum
	encoder.AddFile(out)

	// An input that can't be read any more is like one that has changed.
	_ = s.options.Shared.Reread(ctx, s.options.Partition, func(batch *message.Batch) bool {
		for i := 0; i < batch.Len() && missing != 0 && err == nil; i++ {
			if _, err = encoder.Append(0, batch, i, i+1); err == nil {
				missing -= hashMessage(batch, i)
			} else if _, isRefused := errors.AsType[*typed.RecordError](err); isRefused {
				err = nil
			}
		}

		return missing != 0 && err == nil
	})

	switch {
	case err != nil && !errors.Is(err, typed.ErrWiderSchema):
		return nil, err
	case missing != 0:
		return nil, ctx.Err()
	}

	err = encoder.EndFiles()
	size, _ := out.Seek(0, io.SeekCurrent) // it only returns a number

	return io.NewSectionReader(scratch, 0, size), err
}
