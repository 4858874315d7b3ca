package objectstore

import (
	"fmt"
	"hash/crc32"
	"io"
	"path"
)

// metaChecksum is the metadata with the partChecksum of a part of a backup.
const metaChecksum = "mqb-checksum"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// partChecksum covers the name of a part, without its folder, and its stored bytes.
type partChecksum struct {
	crc  uint32
	size int64
}

func newPartChecksum(name string) *partChecksum {
	return &partChecksum{crc: crc32.Checksum([]byte(path.Base(name)), castagnoli)}
}

// Write implements io.Writer.
func (c *partChecksum) Write(p []byte) (int, error) {
	c.crc, c.size = crc32.Update(c.crc, castagnoli, p), c.size+int64(len(p))
	return len(p), nil
}

func (c *partChecksum) String() string { return fmt.Sprintf("crc32c:%08x", c.crc) }

// summedDownload adds the bytes that its checksum needs next. A decoder may download some bytes twice.
type summedDownload struct {
	io.ReadCloser
	checksum *partChecksum
	offset   int64
}

func (d *summedDownload) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if known := d.checksum.size - d.offset; known >= 0 && known < int64(n) {
		_, _ = d.checksum.Write(p[known:n])
	}

	d.offset += int64(n)
	return n, err
}
