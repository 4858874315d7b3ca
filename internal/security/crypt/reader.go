package crypt

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/compress"
)

// NewReader is compress.NewReader for a file or an object that is encrypted, unless keys is nil. r begins
// at its first byte. window also limits the size of an envelope, and should be at least 8 MiB.
//
// If the data ends inside a frame, Read returns an error that wraps io.ErrUnexpectedEOF. Data that
// can't be decrypted gives a permanent *fault.Error. Errors of r are passed on. In each case, all
// frames before the error are delivered.
//
// Reset continues a file that has grown. Its argument begins where Read last returned io.EOF, or
// at the first byte if it never did.
func NewReader(keys *Keys, c compress.Codec, r io.Reader, window uint64) (compress.Reader, error) {
	if keys == nil {
		return compress.NewReader(c, r, window)
	}

	d := &reader{frames: frameReader{opener: NewOpener(keys), limit: int64(window), input: r}}
	if c == compress.None {
		return d, nil
	}

	// The decoder may read from a goroutine of its own, so it must not begin with d.member.
	var err error
	d.decoder, err = compress.NewReader(c, bytes.NewReader(nil), window)
	return d, err
}

// reader decompresses each frame by itself. So a decoder never reads ahead, and can't mistake an
// error of the frames for the end.
type reader struct {
	frames   frameReader
	decoder  compress.Reader // nil without compression
	member   bytes.Reader
	inMember bool
}

func (d *reader) Reset(r io.Reader) error {
	d.frames.reset(r)
	d.inMember = false
	if d.decoder == nil {
		return nil
	}

	return d.decoder.Reset(bytes.NewReader(nil)) // it must not read the buffer while that is filled
}

func (d *reader) Read(p []byte) (int, error) {
	for len(p) > 0 {
		if !d.inMember {
			if err := d.nextMember(); err != nil {
				return 0, err
			}
		}

		n, err := d.readMember(p)
		if errors.Is(err, io.EOF) {
			d.inMember, err = false, nil
		}

		if n > 0 || err != nil {
			return n, err
		}
	}

	return 0, nil
}

func (d *reader) nextMember() error {
	isFirst := d.frames.place.offset == 0
	content, err := d.frames.next()
	if err != nil {
		return err
	}

	if c := compressionOf(content); isFirst && d.decoder == nil && c != compress.None {
		d.frames.err = fault.Permanent(fmt.Errorf("the decrypted data is compressed with %s", c), "set compression: "+string(c))
		return d.frames.err
	}

	d.member.Reset(content)
	d.inMember = true
	if d.decoder == nil {
		return nil
	}

	return d.decoder.Reset(&d.member)
}

func (d *reader) readMember(p []byte) (int, error) {
	if d.decoder == nil {
		return d.member.Read(p)
	}

	n, err := d.decoder.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		// The frame is complete, so the error must not suggest a file that is cut off.
		err = fault.Permanent(errors.New("cannot decompress the decrypted data: "+err.Error()), "set the compression that it was written with")
	}

	return n, err
}

func (d *reader) Close() error {
	if d.decoder == nil {
		return nil
	}

	return d.decoder.Close()
}

// compressionOf recognizes compressed content by its first bytes.
func compressionOf(content []byte) compress.Codec {
	switch {
	case bytes.HasPrefix(content, []byte("\x1f\x8b\x08")):
		return compress.Gzip
	case bytes.HasPrefix(content, []byte("\x28\xb5\x2f\xfd")):
		return compress.Zstd
	case bytes.HasPrefix(content, []byte("\x04\x22\x4d\x18")):
		return compress.LZ4
	}

	return compress.None
}
