package pgtarget

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/failure/panics"
)

// loadBuffer is how much goes to the server at a time.
const loadBuffer = 64 << 10

var errLoadEnded = errors.New("the target has ended the load")

func (s *session) Load(ctx context.Context, table db.Staged, rows db.Rows) (int64, error) {
	p, err := s.planFor(ctx, table.Staging, table.From)
	if err != nil {
		return 0, err
	}

	if err := s.exec(ctx); err != nil {
		return 0, s.WrapError("copy "+table.Name.String(), err)
	}

	format, write := "text", func(to *bufio.Writer) error { return s.writeRows(ctx, to, p, rows) }
	if own, ok := rows.(postgres.CopiedRows); ok && !slices.ContainsFunc(p.fields, func(f field) bool { return !f.isSame }) {
		if own.HasPortableBinary() {
			format = "binary"
		}

		write = func(to *bufio.Writer) error { return own.CopyTo(ctx, to, format) }
	}

	reader, writer := io.Pipe()
	written := make(chan error, 1)
	go func() {
		buffered := bufio.NewWriterSize(writer, loadBuffer)
		err := panics.Guard(func() error { return write(buffered) })()
		if err == nil {
			err = buffered.Flush()
		}

		written <- err
		_ = writer.CloseWithError(err)
	}()

	tag, err := s.conn.PgConn().CopyFrom(ctx, reader, "COPY "+p.quoted+" ("+postgres.JoinColumns(postgres.AllColumns(p.from), ", ", p.name)+") FROM STDIN (FORMAT "+format+")")
	_ = reader.CloseWithError(errLoadEnded)
	if cause := <-written; cause != nil && !errors.Is(cause, errLoadEnded) {
		err = cause
	}

	return tag.RowsAffected(), s.WrapError("copy "+table.Name.String(), err)
}

// writeRows writes rows in the text format of COPY.
func (s *session) writeRows(ctx context.Context, to *bufio.Writer, p *plan, rows db.Rows) error {
	var line []byte
	return rows.Each(ctx, func(row db.Row) error {
		line = line[:0]
		for i, value := range row {
			text, err := s.builder.textOf(&p.fields[i], value)
			if err != nil {
				return s.WrapError("copy "+p.from.Name.String(), err)
			}

			line = append(appendCopyValue(line, text), '\t')
		}

		line[len(line)-1] = '\n'
		_, err := to.Write(line)
		return err
	})
}

func appendCopyValue(dst, text []byte) []byte {
	if text == nil {
		return append(dst, `\N`...)
	}

	return postgres.AppendCopyText(dst, text)
}
