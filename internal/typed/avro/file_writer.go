package avro

import (
	"crypto/rand"
	"io"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

const (
	maxBlockBytes   = 256 << 10
	maxBlockRecords = 1 << 16
	// setBytes is shared by the open blocks of a set of files.
	setBytes = 16 << 20
)

// fileSet writes encoded records to container files of one schema.
type fileSet struct {
	header     Header
	compress   compressFunc
	files      []openFile
	record     []byte
	compressed []byte
	framed     []byte
}

type openFile struct {
	w         io.Writer
	hasHeader bool
	block     []byte
	count     int
}

func newFileSet(compression string) (fileSet, error) {
	name, compress, err := newCompressor(compression)
	set := fileSet{header: Header{Compression: name}, compress: compress}
	for !looksRandom(set.header.Sync) {
		rand.Read(set.header.Sync[:])
	}

	return set, err
}

func (s *fileSet) AddFile(w io.Writer) { s.files = append(s.files, openFile{w: w}) }

// addRecord adds s.record to a file.
func (s *fileSet) addRecord(number int) error {
	file, share := &s.files[number], min(maxBlockBytes, setBytes/len(s.files))
	file.block = append(file.block, s.record...)
	if file.count++; len(file.block) < share && file.count < maxBlockRecords {
		return nil
	}

	err := s.flush(file)
	if cap(file.block) > 2*share {
		file.block = nil
	}

	return err
}

func (s *fileSet) flush(file *openFile) (err error) {
	if file.count == 0 {
		return nil
	}

	if s.compressed, err = s.compress(s.compressed[:0], file.block); err != nil {
		return err
	}

	if s.framed = s.framed[:0]; !file.hasHeader {
		s.framed = s.header.append(s.framed)
	}

	s.framed = append(appendBytes(appendCount(s.framed, file.count), s.compressed), s.header.Sync[:]...)
	file.hasHeader, file.block, file.count = true, file.block[:0], 0
	_, err = file.w.Write(s.framed)

	return err
}

func (s *fileSet) End() error {
	defer s.Discard()

	for i := range s.files {
		if err := s.flush(&s.files[i]); err != nil {
			return err
		}
	}

	return nil
}

func (s *fileSet) Discard() { s.files = nil }

type schemaEncoder struct {
	fileSet
	encoder encoder
}

// NewSchemaEncoder returns an encoder of container files with a given schema, which never widens.
// The compression is none, gzip (Avro's deflate, also for ""), snappy or zstd.
func NewSchemaEncoder(schema *Schema, compression string) (typed.FileEncoder, error) {
	set, err := newFileSet(compression)
	if err != nil {
		return nil, err
	}

	set.header.Schema = schema

	return &schemaEncoder{fileSet: set}, nil
}

// SetTolerance implements typed.Tolerant.
func (e *schemaEncoder) SetTolerance(tolerance typed.Tolerance) {
	e.encoder.reader.SetTolerance(tolerance)
}

func (e *schemaEncoder) AddFile(w io.Writer) int {
	e.fileSet.AddFile(w)
	return len(e.files) - 1
}

func (e *schemaEncoder) Append(file int, batch *message.Batch, i, j int) (n int, err error) {
	for ; i+n < j; n++ {
		e.encoder.readNotes(e.header.Schema, typed.Branches{Batch: batch, Index: i + n})
		if e.record, err = e.encoder.encode(e.record[:0], batch.Payload(i+n), e.header.Schema.root, batch.Row(i+n)); err != nil {
			return n, &typed.RecordError{Err: err}
		}

		if err := e.addRecord(file); err != nil {
			return n, err
		}
	}

	return n, nil
}

func (e *schemaEncoder) EndFiles() error { return e.End() }

func (e *schemaEncoder) State() []byte { return nil }
