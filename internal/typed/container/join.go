package container

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

// ownLimits are for reading back an output, whose records have passed the limits of their input.
var ownLimits = Limits{Memory: 2 << 30, RecordBytes: 1 << 30}

// copier writes a file with the row groups or blocks of other files, without decoding them.
type copier interface {
	// plan returns how many records at the beginning of a file can be copied, or allRecords, and a function
	// that copies them. With skipsSmall, it leaves out a small last row group, which should grow first.
	plan(file segmentFile, skipsSmall bool) (records int64, copyRecords func() error, err error)
	finish() error
}

// Join writes one file with the records of base and the flushed ones of the spool, which must have some.
// It has the last schema. Records that have to be encoded again pass through scratch.
func (s *Spool) Join(ctx context.Context, w io.Writer, base *io.SectionReader, scratch SpoolFile) error {
	restored, err := s.restoreSpellings(ctx, scratch)
	if err != nil {
		return err
	} else if restored != nil {
		_, err := io.Copy(cancelableWriter{w, ctx.Err}, restored)
		return err
	}

	model, err := s.model(base)
	if err != nil {
		return err
	}

	encoder, err := s.options.newRecoder(s.state.Schema)
	if err != nil {
		return err
	}
	defer encoder.Discard()

	out := bufio.NewWriterSize(cancelableWriter{w, ctx.Err}, 256<<10)
	newCopier := newParquetCopier
	if s.options.Format == Avro {
		newCopier = newAvroCopier
	}

	j := joiner{format: s.options.Format, encoder: encoder, scratch: scratch}
	if j.copier, err = newCopier(out, model, base); err != nil {
		return err
	}

	if err := j.addAll(ctx, base, s); err != nil {
		return err
	}

	return errors.Join(j.copier.finish(), out.Flush())
}

// model returns a file with the schema and the compression of the joined one. The last segment may be from
// a run with other settings.
func (s *Spool) model(base *io.SectionReader) (*io.SectionReader, error) {
	if s.options.avroSchema != nil {
		return base, nil
	}

	model, _, err := s.options.encodeNulls(s.state.Schema, nil)
	return model, err
}

// CheckEarlier checks that the records of earlier runs fit the types of this one, whose setting schema may
// differ. Join would find that out only after more records were committed.
func (s *Spool) CheckEarlier(ctx context.Context, base *io.SectionReader) error {
	var files []segmentFile
	if base.Size() > 0 {
		files = append(files, segmentFile{base, allRecords})
	}

	for file, err := range s.segments() {
		if files = append(files, file); err != nil {
			return err
		}
	}

	if len(files) == 0 {
		return nil
	}

	model, err := s.model(base)
	if err != nil {
		return err
	}

	if isSame, err := s.options.Format.haveSameColumns(files[len(files)-1].SectionReader, model); err != nil || isSame {
		return err
	}

	return s.options.tryRecoding(ctx, s.state.Schema, files...)
}

type cancelableWriter struct {
	writer   io.Writer
	canceled func() error
}

func (w cancelableWriter) Write(p []byte) (int, error) {
	if err := w.canceled(); err != nil {
		return 0, err
	}

	return w.writer.Write(p)
}

// joiner passes records to a copier. It first encodes those again that can't be copied as they are.
type joiner struct {
	format  Format
	copier  copier
	encoder typed.FileEncoder
	scratch SpoolFile
	recoded *io.OffsetWriter // into scratch; nil unless the encoder has an open file
}

func (j *joiner) addAll(ctx context.Context, base *io.SectionReader, spool *Spool) error {
	previous := segmentFile{base, allRecords}
	for file, err := range spool.segments() {
		if err == nil {
			err = j.add(ctx, previous, true)
		}

		if previous = file; err != nil {
			return err
		}
	}

	if err := j.add(ctx, previous, j.recoded != nil); err != nil {
		return err
	}

	return j.copyRecoded()
}

func (j *joiner) add(ctx context.Context, file segmentFile, skipsSmall bool) error {
	if file.Size() == 0 {
		return nil
	}

	copied, copyRecords, err := j.copier.plan(file, skipsSmall)
	if err == nil && copied > 0 {
		if err = j.copyRecoded(); err == nil {
			err = copyRecords()
		}
	}

	if err != nil || copied >= file.keep {
		return err
	}

	if j.recoded == nil {
		j.recoded = io.NewOffsetWriter(j.scratch, 0)
		j.encoder.AddFile(j.recoded)
	}

	return j.format.recode(ctx, file, copied, j.encoder)
}

// copyRecoded ends the file of the encoder, and copies it.
func (j *joiner) copyRecoded() error {
	if j.recoded == nil {
		return nil
	}

	if err := j.encoder.EndFiles(); err != nil {
		return err
	}

	size, _ := j.recoded.Seek(0, io.SeekCurrent) // it only returns a number
	if j.recoded = nil; size == 0 {
		return nil
	}

	copied, copyRecords, err := j.copier.plan(segmentFile{io.NewSectionReader(j.scratch, 0, size), allRecords}, false)
	if err != nil {
		return err
	}

	if copied != allRecords {
		return errors.New("earlier records don't fit the last schema")
	}

	return copyRecords()
}

// recode passes the records of a file to the open file of an encoder. For Avro, first must be 0.
func (f Format) recode(ctx context.Context, file segmentFile, first int64, encoder typed.FileEncoder) error {
	records, err := f.Open(file, file.Size(), typed.Place{Record: first}, ownLimits)
	if err != nil {
		return err
	}
	defer records.Close()

	batch := message.NewBatch()
	for number := first; number < file.keep && ctx.Err() == nil; number++ {
		batch.Clear()
		if batch.Arena, err = records.Next(batch.Arena); err == io.EOF { //nolint:errorlint // an error that wraps it is about a damaged file
			break
		}

		if err == nil {
			batch.Add(0, len(batch.Arena), number, 0)
			batch.DescribeAll(records.Table())
			for _, column := range records.JSONNulls() {
				batch.NoteJSONNull(column)
			}

			typed.Branches{Batch: batch}.NoteFrom(records)
			_, err = encoder.Append(0, batch, 0, 1)
		}

		if err != nil {
			return fmt.Errorf("rewrite record %d: %w", number+1, err)
		}
	}

	return ctx.Err()
}
