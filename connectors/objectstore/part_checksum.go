package objectstore

import (
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"path"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/lib/logging"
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

// checkPlainPart reads a part once before a restore does, so that no damaged record is written. Compression and
// encryption have their own checks, unless the part was cut to nothing. A part without a checksum passes.
func (r *reader) checkPlainPart(ctx context.Context, part blob.Object) error {
	if path.Ext(part.Key) != contentExtension(part.Key) && part.Size > maxEmptyBytes {
		return nil
	}

	stored, err := r.store.metadata(ctx, part.Key)
	if err != nil || stored[metaChecksum] == "" {
		return nil //nolint:nilerr // the download reports a failure of the store
	}

	checksum := newPartChecksum(part.Key)
	if err := checksum.addRest(ctx, r.store, part); err != nil || checksum.String() == stored[metaChecksum] {
		return err
	}

	damage := fmt.Errorf("%s is damaged, edited or renamed: it doesn't match the checksum that was stored with it", r.source.selection.urlOf(part.Key))
	if r.source.config.OnDecodeError == "skip" {
		//advice:none it reports what the setting has done
		r.claim.Log.Warn(damage.Error()+", and is restored as it is (on_decode_error: skip)", logging.Loss)
		return nil
	}

	span, _, _ := rangeOf(part.Key)
	return connectors.Permanent(damage, remedy.PartDamaged(fillerName(r.source.logOf(part.Key), span), countOf(span)))
}

// addRest downloads the bytes of a part that the checksum lacks.
func (c *partChecksum) addRest(ctx context.Context, store objectStore, part blob.Object) error {
	if c.size >= part.Size {
		return nil
	}

	body, err := store.download(ctx, part, blob.Range{Offset: c.size})
	if err != nil {
		return err
	}
	defer body.Close()

	_, err = io.Copy(c, body)
	return err
}
