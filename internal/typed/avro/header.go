package avro

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/mqbridge/mqb/internal/typed/sparkcalendar"
)

// Magic begins each container file.
const Magic = "Obj\x01"

const (
	syncBytes      = 16
	maxHeaderBytes = 16 << 20
	schemaKey      = "avro.schema"
	codecKey       = "avro.codec"
)

// Header is the start of a container file.
type Header struct {
	Schema *Schema
	// Compression has Avro's name, such as null or zstandard.
	Compression string
	// Sync ends the header and each block.
	Sync [syncBytes]byte
	// Size is the offset of the first block.
	Size int64
}

// ReadHeader reads the header of a container file.
func ReadHeader(file io.ReaderAt, size int64) (*Header, error) {
	return readHeader(&window{file: file, size: size}, maxSchemaMemory)
}

func readHeader(file *window, maxMemory int64) (*Header, error) {
	for length := int64(16 << 10); ; length *= 4 {
		data, err := file.read(0, min(length, file.size))
		if err != nil {
			return nil, err
		}

		if !bytes.HasPrefix([]byte(Magic), data[:min(len(data), len(Magic))]) {
			return nil, errors.New("not an Avro container file: it doesn't begin with Obj (check the format)")
		}

		switch header, err := parseHeader(data, maxMemory); {
		case !errors.Is(err, errTruncated):
			return header, err
		case length >= file.size:
			return nil, fmt.Errorf("the Avro file ends inside its header: %w", io.ErrUnexpectedEOF)
		case length >= maxHeaderBytes:
			return nil, fmt.Errorf("the header of the Avro file is larger than %d MiB", maxHeaderBytes>>20)
		}
	}
}

func parseHeader(data []byte, maxMemory int64) (*Header, error) {
	in := cursor{data: data}
	in.readFixed(int64(len(Magic)))

	var text, compression, zoneName []byte
	isLegacy := false
	for count := in.readBlockCount(false); count > 0; count = in.readBlockCount(false) {
		for range count {
			switch key, value := in.readBytes(), in.readBytes(); string(key) {
			case schemaKey:
				text = value
			case codecKey:
				compression = value
			case sparkcalendar.ZoneKey:
				zoneName = value
			default:
				isLegacy = isLegacy || sparkcalendar.MarksLegacy(string(key), string(value))
			}
		}
	}

	sync := in.readFixed(syncBytes)
	if in.err != nil {
		return nil, fmt.Errorf("the header of the Avro file is damaged: %w", in.err)
	}

	text = text[:min(len(text), maxSchemaBytes+1)] // enough to refuse it
	schema, err := parseWithin(maxMemory, string(text), nil)
	if err != nil {
		return nil, err
	}

	if isLegacy {
		zone := sparkcalendar.LoadZone(string(zoneName))
		for _, n := range schema.numbers {
			if n.kind == kindDate || n.kind == kindInstant {
				n.legacyZone = &zone
			}
		}
	}

	return &Header{Schema: schema, Compression: cmp.Or(string(compression), codecNull), Sync: [syncBytes]byte(sync), Size: int64(in.at)}, nil
}

func (h *Header) append(dst []byte) []byte {
	dst, start := openBlock(append(dst, Magic...))
	for _, text := range [...]string{schemaKey, h.Schema.text, codecKey, h.Compression} {
		dst = appendBytes(dst, []byte(text))
	}

	return append(closeBlock(dst, start, 2), h.Sync[:]...)
}

// maxReadAhead is large because each read may be a request to an object store, and blocks are often tiny.
const maxReadAhead = 4 << 20

// window buffers a range of a file. It reads further ahead each time.
type window struct {
	file   io.ReaderAt
	size   int64
	start  int64
	buffer []byte
}

// read returns bytes that are valid until its next call.
func (w *window) read(offset, length int64) ([]byte, error) {
	if length > w.size-offset {
		return nil, fmt.Errorf("the file is incomplete: %w", io.ErrUnexpectedEOF)
	}

	var kept []byte
	if from := offset - w.start; from >= 0 && from <= int64(len(w.buffer)) {
		kept = w.buffer[from:]
	}

	if length <= int64(len(kept)) {
		return kept[:length], nil
	}

	wanted := min(max(length, min(4*int64(len(w.buffer)), maxReadAhead)), w.size-offset)
	if int64(cap(w.buffer)) < wanted {
		w.buffer = make([]byte, 0, wanted)
	}

	w.start, w.buffer = offset, append(w.buffer[:0], kept...)
	missing := w.buffer[len(kept):wanted]
	if n, err := w.file.ReadAt(missing, offset+int64(len(kept))); n < len(missing) {
		// A caller would take io.EOF for the end of the records.
		if err == nil || errors.Is(err, io.EOF) && errors.Unwrap(err) == nil {
			err = io.ErrUnexpectedEOF
		}

		return nil, fmt.Errorf("read the file: %w", err)
	}

	w.buffer = w.buffer[:wanted]

	return w.buffer[:length], nil
}
