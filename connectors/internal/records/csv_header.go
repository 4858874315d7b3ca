package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/internal/lib/compress"
)

// maxHead bounds the text before the first record, in addition to max_record_bytes.
const maxHead = 1<<20 + 64<<10

// readHeader implements recordReader. Each run reads the beginning of the file again.
func (c *csvRecords) readHeader(ctx context.Context, final bool) (bool, error) {
	if c.scanner != nil {
		return true, nil
	}

	layout, head, err := c.readLayout(ctx, final)
	if err != nil {
		return false, err
	}

	if err := c.reportLayout(layout); err != nil {
		return false, err
	}

	// Without a header, only skipped lines come before the first record. They may end with a CR.
	c.carriageReturns = layout.CarriageReturns
	if end := int64(layout.End); c.position.Offset < end {
		c.position.Offset, c.position.Unterminated = end, c.cfg.Header && !c.endsRecord(head[:end])
		c.positionChecked = true
	}

	if c.scanner = layout.Scanner; c.scanner != nil {
		c.release(c.position.Offset - 1)
		if c.decimals != nil {
			c.decimals.separator = c.scanner.Separator()
		}
	}

	return c.scanner != nil, nil
}

// readLayout reads the file until its layout is known, or until nothing follows for now.
func (c *csvRecords) readLayout(ctx context.Context, final bool) (layout format.CSVLayout, head []byte, err error) {
	head = make([]byte, c.usefulBuffer(0, 64<<10))
	for n := 0; ; {
		more, ended, err := c.readAt(ctx, head[n:], int64(n))
		if err != nil {
			return layout, nil, err
		}

		n += more
		layout, err = c.input.Config.ContentFormat().ReadCSVLayout(head[:n], final && ended, compress.ContentExtension(c.plainPath()))
		switch {
		case errors.Is(err, format.ErrHeaderEncoding):
			return layout, nil, c.headerError(layout.Start, c.encodingError(), "")
		case err != nil:
			return layout, nil, c.headerError(layout.Start, err, "check that the file is csv with this separator and quote")
		case layout.Scanner != nil || ended:
			return layout, head[:n], nil
		case int64(n) > c.maxRecordBytes+maxHead:
			return layout, nil, c.headerError(layout.Start, c.tooLargeError(), "check that the file is csv with this delimiter and quote")
		case n == len(head):
			head = append(head, make([]byte, len(head))...)
		}
	}
}

// reportLayout tells the user what the reader has concluded. A doubt stops a file before its first
// record. A file that was already read in part continues with a warning.
func (c *csvRecords) reportLayout(layout format.CSVLayout) error {
	isNew := c.position.Record == 0 || c.beganAtStart
	if isClear, doubt := layout.MissingHeader(filepath.Base(c.path)); isClear {
		layout.Doubt = doubt
	} else if doubt != nil && layout.Doubt == nil && isNew {
		c.noteOnce(doubt.Error())
	}

	switch {
	case layout.Doubt == nil:
	case isNew:
		return c.headerError(layout.Start, layout.Doubt, "")
	case layout.Scanner != nil:
		c.logSurprise(fmt.Sprintf("%s: the header may be misread: %v", c.file.Name(), layout.Doubt))
	}

	if isNew && layout.Scanner != nil {
		for _, note := range layout.Notes {
			c.logAssumption(note)
		}
	}

	return nil
}

func (c *csvRecords) headerError(at int, cause error, hint string) error {
	line, err := c.lineNumber(int64(at))
	if err != nil {
		return err
	}

	return &connectors.Error{
		Class: connectors.ClassData,
		Err:   fmt.Errorf("%s:%d (byte %d): the header cannot be read: %w", c.file.Name(), line, at, cause),
		Hint:  hint,
	}
}

// endsRecord reports whether text ends with a line end.
func (c *csvRecords) endsRecord(text []byte) bool {
	return bytes.HasSuffix(text, c.delimiter) || c.carriageReturns && bytes.HasSuffix(text, []byte{'\r'})
}
