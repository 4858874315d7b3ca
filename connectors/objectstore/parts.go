package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/hook"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/route"
)

// The metadata of an object that has its parts.Label.
const metaPromise, metaContent = "mqb-promise", "mqb-content"

// parallelListings is how many folders are listed at the same time.
const parallelListings = 16

// partBucket is a bucket as the place of parts.
type partBucket struct {
	*bucket
	dateLayout string
	// isAuto means that the route must run wherever it would with write_time.
	isAuto bool
	// isBackup means that parts get a checksum.
	isBackup bool
	// weakness is why conditional writes can't be relied on, or nil.
	weakness error
	// gate and log are those of a run. Each run has a copy of the partBucket.
	gate func() error
	log  *slog.Logger
	// mark is nil unless the run writes the backup of a Kafka topic.
	mark *versionMark
}

var _ parts.FolderPlace = (*partBucket)(nil)

// probe tests the conditional writes of the store. One that ignores them would replace the part of another
// owner. Only name_by: auto accepts such a store, since write_time does too.
func (s *sink) probe(ctx context.Context, b *partBucket) error {
	err := b.store.Probe(ctx)
	if err == nil || errors.Is(err, blob.ErrNoMetadata) && !b.isAuto { // only a shared place needs labels
		return nil
	}

	isWeak := b.failsAs(err, blob.Unsafe) || b.failsAs(err, blob.Denied, blob.Unsupported) && b.checkListing(ctx) == nil
	if !isWeak || !b.isAuto || s.spec.RequiredDelivery.Compare(route.AtLeastOnce) > 0 {
		return b.Classify(fmt.Errorf("route %s: object_store: %w", s.spec.Name, err))
	}

	b.weakness = err
	return nil
}

func (s *sink) openParts(ctx context.Context, claim connectors.Claim, b *partBucket) (connectors.Writer, error) {
	options := s.options
	options.Folders = &s.config.FolderConfig
	options.DateLayout, options.Shared, options.Unconditional = b.dateLayout, b.isAuto, b.weakness != nil
	if b.weakness != nil && claim.Log != nil {
		claim.Log.Warn("the route is at-least-once: the store fails the test of conditional writes (use a store that has them and allow GetObject, or set name_by: write_time)",
			"error", b.weakness, logging.Surprise)
	}

	place := *b
	place.gate, place.log = claim.Gate, claim.Log
	for _, promise := range claim.Record.Intents { // a part is promised before its upload begins
		if err := place.AbortUploads(ctx, promise.Name, promise.Bytes); err != nil {
			return nil, err
		}
	}

	if b.isBackup {
		if err := place.nameAfterVersion(ctx, &claim); err != nil {
			return nil, b.Classify(fmt.Errorf("route %s: object_store: note the id of topic %s in %s: %w", claim.Route, claim.Partition.PartSource, b, err))
		}
	}

	return parts.Open(ctx, claim, &place, options)
}

// AbortUploads aborts the multipart uploads of a part that earlier runs have left.
func (b *partBucket) AbortUploads(ctx context.Context, name string, size int64) error {
	store, ok := b.store.(blob.Aborter)
	if !ok {
		return nil
	}

	err := store.AbortUploads(ctx, b.prefix+name, size, b.gate)
	if errors.Is(err, connectors.ErrGateClosed) {
		return err
	}

	if err != nil && b.log != nil {
		b.log.Warn("an unfinished upload may be left in the bucket (allow ListBucketMultipartUploads and AbortMultipartUpload, or add a lifecycle rule that aborts it)",
			"part", name, "error", err, logging.Surprise)
	}

	return nil
}

// EachPart asks only for names with the stem, so other objects in the folders cost nothing.
func (b *partBucket) EachPart(ctx context.Context, stem string, fn func(string, int64) error) error {
	folders, err := b.findDateFolders(ctx)
	if err != nil {
		return err
	}

	var calling sync.Mutex
	group, ctx := panics.WithContext(ctx)
	group.SetLimit(parallelListings)
	for _, folder := range append(folders, "") {
		group.Go(func() error {
			return b.EachIn(ctx, folder, stem, func(name string, size int64) error {
				calling.Lock()
				defer calling.Unlock()

				return fn(name, size)
			})
		})
	}

	return group.Wait()
}

func (b *partBucket) EachIn(ctx context.Context, folder, stem string, fn func(string, int64) error) error {
	return b.eachPage(ctx, folder+stem, func(page blob.Page) error {
		for _, o := range page.Objects {
			if err := fn(o.Key, o.Size); err != nil {
				return err
			}
		}

		return nil
	})
}

func (b *partBucket) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	body, err := b.store.Get(ctx, blob.Object{Key: b.prefix + name}, blob.Range{})
	if errors.Is(err, blob.ErrChanged) {
		return nil, fs.ErrNotExist
	}

	return body, err
}

// findDateFolders returns the folders of all days.
func (b *partBucket) findDateFolders(ctx context.Context) (folders []string, err error) {
	if b.dateLayout == "" {
		return nil, nil
	}

	// In both styles, all years begin with the same character.
	folders = []string{b.dateLayout[:1]}
	for range strings.Count(b.dateLayout, "/") {
		var below []string
		for _, folder := range folders {
			err := b.eachPage(ctx, folder, func(page blob.Page) error {
				for _, name := range page.Folders {
					if hasShapeOf(name, b.dateLayout) {
						below = append(below, name)
					}
				}

				return nil
			})
			if err != nil {
				return nil, err
			}
		}

		folders = below
	}

	return folders, nil
}

// hasShapeOf reports whether folder begins like a date layout, apart from the values of digits.
func hasShapeOf(folder, layout string) bool {
	zeroDigit := func(r rune) rune {
		if '0' <= r && r <= '9' {
			return '0'
		}

		return r
	}

	return strings.HasPrefix(strings.Map(zeroDigit, layout), strings.Map(zeroDigit, folder))
}

func (b *partBucket) NewSpool(name string) (*os.File, error) {
	spool, err := b.bucket.NewSpool(name)
	if err != nil && b.isAuto {
		if inMemory, unsupported := newMemoryFile(); unsupported == nil {
			return inMemory, nil
		}
	}

	return spool, err
}

func (b *partBucket) Publish(ctx context.Context, spool *os.File, name string) error {
	return b.PublishLabeled(ctx, spool, name, parts.Label{})
}

func (b *partBucket) PublishLabeled(ctx context.Context, spool *os.File, name string, label parts.Label) error {
	size, err := spool.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}

	metadata := map[string]string{}
	if label.Content != "" {
		metadata[metaPromise], metadata[metaContent] = label.ID, label.Content
	}

	if b.isBackup {
		if err := b.renewMark(ctx); err != nil {
			return err
		}

		checksum := newPartChecksum(name)
		if _, err := io.Copy(checksum, io.NewSectionReader(spool, 0, size)); err != nil {
			return err
		}

		metadata[metaChecksum] = checksum.String()
	}

	hook.At("part.before-link")
	err = b.put(ctx, blob.Upload{Key: name, Content: io.NewSectionReader(spool, 0, size), Metadata: metadata, OnlyIfAbsent: b.weakness == nil, Gate: b.gate})
	hook.At("part.linked")
	return err
}

func (b *partBucket) Size(ctx context.Context, name string) (int64, error) {
	size, _, err := b.Stat(ctx, name)
	return size, err
}

func (b *partBucket) Stat(ctx context.Context, name string) (int64, parts.Label, error) {
	out, err := b.head(ctx, name)
	if b.weakness != nil && b.failsAs(err, blob.Denied) {
		size, err := b.listedSize(ctx, name)
		return size, parts.Label{}, err
	}

	if err != nil {
		return 0, parts.Label{}, err
	}

	return out.Size, parts.Label{ID: out.Metadata[metaPromise], Content: out.Metadata[metaContent]}, nil
}

// listedSize finds an object without the right to read it.
func (b *partBucket) listedSize(ctx context.Context, name string) (int64, error) {
	size := int64(-1)
	err := b.eachPage(ctx, name, func(page blob.Page) error {
		for _, o := range page.Objects {
			if o.Key == name {
				size = o.Size
			}
		}

		return nil
	})
	if err == nil && size < 0 {
		err = fs.ErrNotExist
	}

	return size, err
}
