package records

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"syscall"

	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/records/content"
	"github.com/mqbridge/mqb/message"
)

// maxCountedBytes limits how much of a file is read again to find the line of a record.
const maxCountedBytes = 4 << 30

// NameRecord implements recordname.Namer.
func (p positioner) NameRecord(m *message.Message) string {
	if p.lines != nil && m.Ordinal >= p.lines.firstRecord {
		if line, ok := p.lines.lineAt(m.Next - 1); ok {
			return fmt.Sprintf("%s:%d", p.lines.file.Name(), line)
		}
	}

	return fmt.Sprintf("%s: record %d", p.path, m.Ordinal+1)
}

// lineFinder finds lines in a plain file. Counting them while reading would slow down all records, and a
// run that resumes doesn't know its line.
type lineFinder struct {
	file        content.File
	stat        fs.FileInfo
	firstRecord int64 // earlier ones may be from a rotated file

	mu               sync.Mutex
	offset, newlines int64 // of the last call, since the next one is usually close to it
}

// lineFinder returns nil unless the records are lines that can be read again cheaply.
func (r *Reader) lineFinder(firstRecord int64) *lineFinder {
	if _, isPlain := r.content.(*content.PlainFile); r.lines != nil || !isPlain || r.isObject || r.carriageReturns {
		return r.lines
	}

	if bytes.HasSuffix(r.input.Config.ContentFormat().DelimiterBytes(), []byte{'\n'}) {
		if stat, err := r.file.Stat(); err == nil {
			r.lines = &lineFinder{file: r.file, stat: stat, firstRecord: firstRecord}
		}
	}

	return r.lines
}

// lineAt returns the line of a byte, counted from 1.
func (f *lineFinder) lineAt(offset int64) (line int64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if offset > maxCountedBytes {
		return 0, false
	}

	err := f.moveTo(f.file, offset)
	if errors.Is(err, fs.ErrClosed) { // the reader has gone on to the next file
		file, openErr := os.OpenFile(f.file.Name(), os.O_RDONLY|syscall.O_NONBLOCK, 0)
		if openErr != nil {
			return 0, false
		}
		defer file.Close()

		if stat, statErr := file.Stat(); statErr == nil && os.SameFile(stat, f.stat) {
			err = f.moveTo(file, offset)
		}
	}

	return f.newlines + 1, err == nil
}

func (f *lineFinder) moveTo(file content.File, offset int64) error {
	buffer := make([]byte, min(disk.BlockBytes, max(offset-f.offset, f.offset-offset)))
	for f.offset != offset {
		next := min(max(offset, f.offset-int64(len(buffer))), f.offset+int64(len(buffer)))
		from, to := min(f.offset, next), max(f.offset, next)
		if _, err := file.ReadAt(buffer[:to-from], from); err != nil {
			return err
		}

		newlines := int64(bytes.Count(buffer[:to-from], []byte{'\n'}))
		if next < f.offset {
			newlines = -newlines
		}

		f.offset, f.newlines = next, f.newlines+newlines
	}

	return nil
}
