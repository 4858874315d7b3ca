package objectstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/access"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/internal/durable"
	"github.com/mqbridge/mqb/internal/hook"
)

// bucket is a parts.Place in an object store. An object appears with its whole content or not at all, so
// unfinished parts are on the disk of the node.
type bucket struct {
	client *dial.Client
	prefix string // ends with a slash, or is empty
}

const (
	// bucketTimeout bounds a request without much content.
	bucketTimeout = 30 * time.Second
	// maxManifestBytes bounds a manifest, which lists ranges of parts.
	maxManifestBytes = 64 << 20
)

func openBucket(ctx context.Context, url string, rules *access.Rules) (*bucket, error) {
	config, err := dial.Parse(url)
	if err != nil {
		return nil, err
	}

	client, err := config.Open(access.NewContext(ctx, rules))
	if err != nil {
		return nil, err
	}

	b := &bucket{client: client}
	if client.Prefix != "" {
		b.prefix = client.Prefix + "/"
	}

	return b, nil
}

func (b *bucket) String() string { return b.client.Address() }

// Close implements io.Closer.
func (b *bucket) Close() error {
	b.client.Close()
	return nil
}

func (b *bucket) key(name string) *string { return aws.String(b.prefix + name) }

func (b *bucket) EachName(ctx context.Context, fn func(string) error) error {
	pages := api.NewListObjectsV2Paginator(b.client.API, &api.ListObjectsV2Input{Bucket: &b.client.Bucket, Prefix: &b.prefix, Delimiter: aws.String("/")})
	for pages.HasMorePages() {
		ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
		page, err := pages.NextPage(ctx)
		cancel()
		if err != nil {
			return err
		}

		for _, object := range page.Contents {
			if err := fn(strings.TrimPrefix(aws.ToString(object.Key), b.prefix)); err != nil {
				return err
			}
		}
	}

	return nil
}

func (b *bucket) Read(ctx context.Context, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	out, err := b.client.API.GetObject(ctx, &api.GetObjectInput{Bucket: &b.client.Bucket, Key: b.key(name)})
	if _, ok := errors.AsType[*types.NoSuchKey](err); ok {
		return nil, fs.ErrNotExist
	}

	if err != nil {
		return nil, err
	}

	defer out.Body.Close()
	return io.ReadAll(io.LimitReader(out.Body, maxManifestBytes))
}

func (b *bucket) Create(ctx context.Context, name string, content []byte) error {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	if err := b.put(ctx, name, bytes.NewReader(content), true); !errors.Is(err, fs.ErrExist) {
		return err
	}

	return nil
}

func (b *bucket) Replace(ctx context.Context, name string, content []byte) error {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	return b.put(ctx, name, bytes.NewReader(content), false)
}

// put creates an object. With onlyIfAbsent, an existing one is fs.ErrExist. A repeated request whose
// first answer was lost also finds the object, which is then our own.
func (b *bucket) put(ctx context.Context, name string, content io.ReadSeeker, onlyIfAbsent bool) error {
	in := &api.PutObjectInput{Bucket: &b.client.Bucket, Key: b.key(name), Body: content}
	if onlyIfAbsent {
		in.IfNoneMatch = aws.String("*")
	}

	_, err := b.client.API.PutObject(ctx, in)
	if dial.Status(err) == http.StatusPreconditionFailed {
		return fs.ErrExist
	}

	return err
}

// Remove has nothing to do: the bucket has no unfinished parts.
func (*bucket) Remove(string) error { return nil }

// NewSpool returns a file without a name, so that a killed process leaves nothing on the disk.
func (*bucket) NewSpool(string) (*os.File, error) {
	spool, err := os.CreateTemp("", "mqb-part-")
	if err == nil {
		_ = os.Remove(spool.Name()) // the caller tries again when the part ends
	}

	return spool, err
}

func (*bucket) Complete(*os.File) error { return nil }

func (b *bucket) Publish(ctx context.Context, spool *os.File, name string) error {
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}

	hook.At("part.before-link")
	err := b.put(ctx, name, spool, true)
	hook.At("part.linked")
	return err
}

func (b *bucket) Size(ctx context.Context, name string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, bucketTimeout)
	defer cancel()
	out, err := b.client.API.HeadObject(ctx, &api.HeadObjectInput{Bucket: &b.client.Bucket, Key: b.key(name)})
	if dial.Status(err) == http.StatusNotFound {
		return 0, fs.ErrNotExist
	}

	if err != nil {
		return 0, err
	}

	return aws.ToInt64(out.ContentLength), nil
}

// remedies are errors of an object store that an operator has to fix.
var remedies = map[string]string{
	"NoSuchBucket":          "create the bucket, or correct its name",
	"AccessDenied":          "allow PutObject, GetObject and ListBucket",
	"InvalidAccessKeyId":    "correct the credentials",
	"SignatureDoesNotMatch": "correct the credentials",
	"NotImplemented":        "use a store with conditional writes, or name_by: write_time",
}

func (*bucket) Classify(err error) error {
	switch remedy, known := remedies[dial.Code(err)]; {
	case access.IsDenied(err):
		return connectors.Permanent(err, "")
	case known:
		return &connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: remedy}
	case durable.IsDiskFull(err):
		return &connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: "parts wait on the disk for their end: free space, or set TMPDIR"}
	case errors.Is(err, context.Canceled), dial.Status(err) != 0:
		return err
	}

	return connectors.Connection(err)
}
