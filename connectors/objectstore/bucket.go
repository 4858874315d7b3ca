package objectstore

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/security/access"
)

// bucket is a prefix in an object store. An object appears with its whole content or not at all, so
// unfinished parts are on the disk of the node.
type bucket struct {
	store   blob.Store
	root    string // comes before a key in its URL
	prefix  string // ends with a slash, or is empty
	isLocal bool
}

// maxManifestBytes bounds a manifest, which lists ranges of parts.
const maxManifestBytes = 64 << 20

func openBucket(ctx context.Context, c *Config, rules *access.Rules) (*bucket, error) {
	at, err := parseLocation(c.URL)
	if err != nil {
		return nil, err
	}

	store, err := at.Open(ctx, blob.Options{Rules: rules, Silence: c.silence})
	if err != nil {
		return nil, err
	}

	return &bucket{store: store, root: at.Root, prefix: at.Folder(), isLocal: at.IsLocal}, nil
}

func (b *bucket) String() string { return b.store.String() }

// Close implements io.Closer.
func (b *bucket) Close() error { return b.store.Close() }

func (b *bucket) EachName(ctx context.Context, fn func(string) error) error {
	return b.eachPage(ctx, "", func(page blob.Page) error {
		for _, o := range page.Objects {
			if err := fn(o.Key); err != nil {
				return err
			}
		}

		return nil
	})
}

// eachPage lists the objects and folders whose names begin with stem, but not what is inside of these folders.
// The pages have names, which are keys without the prefix.
func (b *bucket) eachPage(ctx context.Context, stem string, fn func(blob.Page) error) error {
	query := blob.Query{Prefix: b.prefix + stem, Shallow: true, Limit: blob.PageSize}
	for {
		page, err := b.store.List(ctx, query)
		if err != nil {
			return err
		}

		for i, o := range page.Objects {
			page.Objects[i].Key = strings.TrimPrefix(o.Key, b.prefix)
		}

		for i, folder := range page.Folders {
			page.Folders[i] = strings.TrimPrefix(folder, b.prefix)
		}

		if err := fn(page); err != nil || page.Next == "" {
			return err
		}

		query.Token = page.Next
	}
}

// checkListing asks for the first name.
func (b *bucket) checkListing(ctx context.Context) error {
	_, err := b.store.List(ctx, blob.Query{Prefix: b.prefix, Shallow: true, Limit: 1})
	return err
}

func (b *bucket) Read(ctx context.Context, name string) ([]byte, error) {
	return blob.ReadAll(ctx, b.store, b.prefix+name, maxManifestBytes)
}

// put creates an object under the prefix. The Key of u is its name.
func (b *bucket) put(ctx context.Context, u blob.Upload) error {
	u.Key = b.prefix + u.Key
	err := b.store.Put(ctx, u)

	// A store may refuse an upload before it has read the content, and hang up. The reset of the connection
	// then discards its answer. Probes don't come here: for them, a hang-up must not count as a refusal.
	if u.OnlyIfAbsent && b.failsAs(err, blob.Interrupted) {
		if _, missing := b.store.Stat(ctx, u.Key); missing == nil {
			return fs.ErrExist
		}
	}

	return err
}

func (b *bucket) Create(ctx context.Context, name string, content []byte) error {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()
	if err := b.put(ctx, blob.Upload{Key: name, Content: blob.Bytes(content), OnlyIfAbsent: true}); !errors.Is(err, fs.ErrExist) {
		return err
	}

	return nil
}

func (b *bucket) Replace(ctx context.Context, name string, content []byte) error {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()
	return b.put(ctx, blob.Upload{Key: name, Content: blob.Bytes(content)})
}

// Remove has nothing to do: the bucket has no unfinished parts.
func (*bucket) Remove(string) error { return nil }

// Delete removes an entry of the index, or a receipt.
func (b *bucket) Delete(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()
	return b.store.Delete(ctx, b.prefix+name)
}

// IsLocal tells package parts whether finding a prefix means reading a whole directory.
func (b *bucket) IsLocal() bool { return b.isLocal }

// NewSpool returns a file without a name, so that a killed process leaves nothing on the disk.
func (*bucket) NewSpool(string) (*os.File, error) {
	spool, err := os.CreateTemp("", "mqb-part-")
	if err == nil {
		_ = os.Remove(spool.Name()) // the caller tries again when the part ends
	}

	return spool, err
}

func (*bucket) Complete(*os.File) error { return nil }

// head returns the attributes of an object, or fs.ErrNotExist.
func (b *bucket) head(ctx context.Context, name string) (blob.Attributes, error) {
	return b.store.Stat(ctx, b.prefix+name)
}

// failsAs reports whether err is a failure of one of these kinds.
func (b *bucket) failsAs(err error, kinds ...blob.Kind) bool {
	return err != nil && slices.Contains(kinds, b.store.Explain(err).Kind)
}

// Classify never blames a record. The store doesn't look into objects, so healthy ones wait for it.
func (b *bucket) Classify(err error) error {
	failure := b.store.Explain(err)
	switch {
	case access.IsDenied(err):
		return connectors.Permanent(err, "")
	case errors.Is(err, context.Canceled), isFinal(err):
		return err
	case durable.IsDiskFull(err) && failure.Remedy == "":
		return &connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: "parts wait on the disk for their end: free space, or set TMPDIR"}
	case errors.Is(err, blob.ErrNoRanges):
		return connectors.Permanent(err, "use a store with ranged reads")
	case failure.Kind == blob.Unusable, failure.Kind == blob.Unsafe:
		return connectors.Permanent(err, failure.Remedy)
	}

	pause := connectors.RetryAfter(failure.RetryAfter)
	return &connectors.Error{Class: connectors.ClassConnection, Err: connectors.Unavailable(err, pause), Hint: failure.Remedy}
}

// isFinal reports whether an error says itself that waiting won't help, as that of a damaged receipt does.
func isFinal(err error) bool {
	classified, ok := errors.AsType[*connectors.Error](err)
	return ok && classified.Class == connectors.ClassPermanent
}
