// Package compress compresses and decompresses gzip, zstd and lz4. Writer, Packer and Reader are for
// long streams such as files. A Converter is for single payloads.
package compress

import (
	"fmt"
	"path/filepath"
	"strings"
)

// Codec is how a file is compressed. A file may hold several members (gzip) or frames (zstd, lz4),
// one after another, which read as one text. So a sink can append to a compressed file.
type Codec string

const (
	None Codec = "none"
	Gzip Codec = "gzip"
	Zstd Codec = "zstd"
	LZ4  Codec = "lz4"
)

// Of returns the codec that the key names. Without a key, the extension of the path decides.
func Of(key, path string) (Codec, error) {
	switch c := Codec(key); c {
	case None, Gzip, Zstd, LZ4:
		return c, nil
	case "":
		return OfPath(path), nil
	}

	return None, fmt.Errorf("unknown compression %q (use none, gzip, zstd or lz4)", key)
}

// OfPath returns the codec that the extension of a path names.
func OfPath(path string) Codec {
	for _, c := range []Codec{Gzip, Zstd, LZ4} {
		if strings.HasSuffix(path, c.Extension()) {
			return c
		}
	}

	return None
}

// ContentExtension returns the extension of a path in lower case, without the compression's extension.
func ContentExtension(path string) string {
	name := strings.ToLower(path)
	return filepath.Ext(strings.TrimSuffix(name, OfPath(name).Extension()))
}

// Extension returns the extension of such files, with its dot.
func (c Codec) Extension() string {
	switch c {
	case Gzip:
		return ".gz"
	case Zstd:
		return ".zst"
	case LZ4:
		return ".lz4"
	}

	return ""
}
