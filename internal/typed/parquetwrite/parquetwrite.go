// Package parquetwrite writes Parquet files, as a backend of package tabular.
//
// An open file only collects its rows. One goroutine for the whole set turns them into row groups. The
// Writer of parquet-go has buffers for each column of each file, which a thousand open files can't afford,
// so only its metadata, encodings and codecs are used.
//
// Each column of a row group has a null count, a minimum and a maximum. The bounds are cut at 64 bytes. Columns
// of json, and floats with a NaN, have none.
package parquetwrite

import (
	"cmp"
	"io"
	"slices"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/typed/tabular"
	"github.com/mqbridge/mqb/message"
)

// limits say when rows become a row group.
type limits struct {
	groupRows, groupBytes int
	// setBytes bounds the waiting rows of all files. Above it, the file with the most gets a row group.
	setBytes int
}

var defaultLimits = limits{groupRows: 128 << 10, groupBytes: 16 << 20, setBytes: 48 << 20}

// NewEncoder returns an encoder of Parquet files. compression is none, snappy, gzip, zstd, lz4 or its
// other name lz4_raw. The default is snappy.
func NewEncoder(settings tabular.Settings, compression string, state []byte) (*tabular.Encoder, error) {
	codec, err := findCodec(compression)
	if err != nil {
		return nil, err
	}

	return tabular.NewEncoder(&backend{codec: codec, limits: defaultLimits}, settings, state)
}

type backend struct {
	codec  codec
	limits limits

	schema  *schema
	files   []*openFile
	waiting int // the size of the rows of all files
	row     rowBuilder

	jobs chan job
	done chan struct{} // closed when the goroutine has ended
	err  error         // of the goroutine; read it after done
}

type openFile struct {
	rows   rowBuffer
	output output // belongs to the goroutine
}

type job struct {
	output *output
	rows   rowBuffer
	isLast bool
}

func (b *backend) Begin(columns []message.Column) error {
	b.schema = newSchema(columns)
	b.jobs, b.done, b.err = make(chan job), make(chan struct{}), nil

	go func() {
		defer close(b.done)
		defer panics.Recover(func(bug error) { b.err = bug })

		writer := newGroupWriter(b.schema, b.codec)
		for next := range b.jobs {
			if b.err = writer.run(next); b.err != nil {
				return
			}
		}
	}()

	return nil
}

func (b *backend) AddFile(w io.Writer) { b.files = append(b.files, &openFile{output: output{w: w}}) }

func (b *backend) Append(index int, record *tabular.Record) error {
	file := b.files[index]
	b.row.build(b.schema.root, record)
	b.waiting += file.rows.add(&b.row)

	switch {
	case file.rows.count >= b.limits.groupRows || file.rows.size+file.rows.hiddenNulls >= b.limits.groupBytes:
		return b.flush(file, false)
	case b.waiting > b.limits.setBytes:
		return b.flush(slices.MaxFunc(b.files, func(x, y *openFile) int { return cmp.Compare(x.rows.size, y.rows.size) }), false)
	}

	return nil
}

// flush waits until the goroutine takes the rows of a file.
func (b *backend) flush(file *openFile, isLast bool) error {
	select {
	case b.jobs <- job{&file.output, file.rows, isLast}:
		b.waiting -= file.rows.size
		file.rows = rowBuffer{}

		return nil
	case <-b.done:
		return b.err
	}
}

func (b *backend) End() error {
	for _, file := range b.files {
		if b.flush(file, true) != nil {
			break
		}
	}

	b.Discard()

	return b.err
}

func (b *backend) Discard() {
	if b.jobs != nil {
		close(b.jobs)
		<-b.done
	}

	b.jobs, b.files, b.waiting = nil, nil, 0
}
