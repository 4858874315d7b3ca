package objectstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
)

// objectStore is what an input needs of a bucket.
type objectStore interface {
	io.Closer
	// listPage returns up to limit objects. token is "" or the next of a page.
	listPage(ctx context.Context, prefix, token string, limit int32) (blob.Page, error)
	// download returns some bytes of the listed version, or blob.ErrChanged.
	download(ctx context.Context, o blob.Object, span blob.Range) (io.ReadCloser, error)
	// metadata returns what is stored with an object, or blob.ErrChanged if it is gone.
	metadata(ctx context.Context, key string) (map[string]string, error)
}

// storeError is the failure of a request, as opposed to a fault of the content.
type storeError struct{ error }

func (e storeError) Unwrap() error { return e.error }

func (b *bucket) listPage(ctx context.Context, prefix, token string, limit int32) (blob.Page, error) {
	listed, err := b.store.List(ctx, blob.Query{Prefix: prefix, Token: token, Limit: limit})
	if err != nil {
		return blob.Page{}, b.readError("list "+b.String(), err)
	}

	return listed, nil
}

func (b *bucket) download(ctx context.Context, o blob.Object, span blob.Range) (io.ReadCloser, error) {
	action := "read " + b.root + o.Key
	content, err := b.store.Get(ctx, o, span)
	if errors.Is(err, blob.ErrChanged) {
		return nil, err
	}

	if err != nil {
		return nil, b.readError(action, err)
	}

	body := &downloadBody{Reader: content, Closer: content, bucket: b, action: action}
	if span.Length > 0 { // a store without ranges sends everything
		body.Reader = io.LimitReader(content, span.Length)
	}

	return body, nil
}

func (b *bucket) metadata(ctx context.Context, key string) (map[string]string, error) {
	found, err := b.store.Stat(ctx, key)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, blob.ErrChanged
	}

	if err != nil {
		return nil, b.readError("read "+b.root+key, err)
	}

	return found.Metadata, nil
}

// downloadBody marks the errors of a download as those of the store.
type downloadBody struct {
	io.Reader
	io.Closer
	bucket *bucket
	action string
}

func (d *downloadBody) Read(p []byte) (int, error) {
	n, err := d.Reader.Read(p)
	if err != nil && err != io.EOF { //nolint:errorlint // a reader ends with io.EOF itself
		err = d.bucket.readError(d.action, err)
	}

	return n, err
}

func (b *bucket) readError(action string, err error) error {
	err = fmt.Errorf("object_store: %s: %w", action, err)
	if remedy := b.store.Explain(err).ReadRemedy; remedy != "" {
		return storeError{&connectors.Error{Class: connectors.ClassRetryable, Err: err, Hint: remedy}}
	}

	return storeError{b.Classify(err)}
}
