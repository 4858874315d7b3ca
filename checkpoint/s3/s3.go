// Package s3 stores checkpoint records in a bucket, one object per record. It uses
// conditional PUTs: If-None-Match creates a record, If-Match replaces it. Open refuses
// stores that ignore these conditions or check them too early (see probe.go).
package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/cenkalti/backoff/v6"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/mqbridge/mqb/checkpoint"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/route"
)

const callTimeout = 10 * time.Second

// recordSuffix ends the names of records and distinguishes them from other objects. It
// also keeps the name of a record from being a directory of another one, in stores that
// keep objects as files.
const recordSuffix = ".json"

// Store implements checkpoint.Store. It does not need checkpoint.SessionEnder: a PUT of
// a frozen writer blocks nobody.
//
// Callers name versions, and S3 compares ETags. The store therefore remembers one
// version and its ETag per record. To replace another version, it reads the record
// first. Two versions never have the same ETag, since the version is part of the
// content.
//
// Each write is sent once. If a proxy repeats a successful write, the second reply is
// 412 and Swap returns ErrConflict. Commit and Claim then read the record and recognize
// it as their own.
type Store struct {
	client *dial.Client
	prefix string
	etags  *lru.Cache[string, taggedVersion]
}

type taggedVersion struct {
	number uint64
	etag   string
}

// maxETags bounds the number of remembered ETags. A record without one costs an extra
// read at its next swap.
const maxETags = 16 << 10

var _ checkpoint.Store = (*Store)(nil)

// Type is the type of these stores.
func Type() checkpoint.Type {
	return checkpoint.NewType(route.StoreType{Schemes: []string{"s3"}, Example: "s3://bucket/prefix"}, Open)
}

// Open connects to the bucket and prefix of an s3:// URL (see dial/s3.Config). The
// first Open in a process probes the store and returns *UnsafeError if it is not safe
// for records.
//
// It needs the permissions GetObject, PutObject and ListBucket. With DeleteObject it
// also removes the objects of the probe. The caller closes the store.
func Open(ctx context.Context, url string) (*Store, error) {
	s, err := openUnprobed(ctx, url)
	if err != nil {
		return nil, err
	}

	if err := s.probeOnce(ctx, createAndSwap); err != nil {
		s.client.Close()
		if dial.Code(err) == "AccessDenied" {
			err = fmt.Errorf("%w (%s)", err, s.client.DeniedWriteHint())
		}

		return nil, err
	}

	return s, nil
}

func openUnprobed(ctx context.Context, url string) (*Store, error) {
	cfg, err := dial.Parse(url)
	if err != nil {
		return nil, err
	}

	client, err := cfg.Open(ctx)
	if err != nil {
		return nil, err
	}

	etags, err := lru.New[string, taggedVersion](maxETags)
	if err != nil {
		return nil, err
	}

	store := &Store{client: client, etags: etags}
	if client.Prefix != "" {
		store.prefix = client.Prefix + "/"
	}

	return store, nil
}

func (s *Store) objectName(key string) string { return s.prefix + key + recordSuffix }

// Load implements checkpoint.Store.
func (s *Store) Load(ctx context.Context, key string) (checkpoint.Record, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	rec, _, err := s.getRecord(ctx, key)
	return rec, err
}

// getRecord reads a record and its ETag.
func (s *Store) getRecord(ctx context.Context, key string) (checkpoint.Record, string, error) {
	out, err := s.client.API.GetObject(ctx, &api.GetObjectInput{Bucket: &s.client.Bucket, Key: aws.String(s.objectName(key))})
	var absent *types.NoSuchKey
	switch {
	case errors.As(err, &absent):
		s.etags.Remove(key)
		return checkpoint.Record{}, "", checkpoint.ErrNotFound
	case err != nil:
		return checkpoint.Record{}, "", fmt.Errorf("load %s: %w", key, err)
	}

	defer out.Body.Close()
	body, err := io.ReadAll(io.LimitReader(out.Body, checkpoint.MaxRecordBytes+1))
	if err != nil {
		return checkpoint.Record{}, "", fmt.Errorf("load %s: %w", key, err)
	}

	rec, err := checkpoint.Decode(body)
	if err != nil {
		s.etags.Remove(key)
		return rec, "", err
	}

	etag := aws.ToString(out.ETag)
	s.rememberETag(key, rec.Version, etag)
	return rec, etag, nil
}

func (s *Store) rememberETag(key string, number uint64, etag string) {
	if etag == "" {
		s.etags.Remove(key)
		return
	}

	s.etags.Add(key, taggedVersion{number, etag})
}

// expectedETag returns the ETag of the expected version. The record may change before
// the swap arrives; then the store refuses it (invariant 1).
func (s *Store) expectedETag(ctx context.Context, key string, expected uint64) (string, error) {
	if v, ok := s.etags.Get(key); ok && v.number == expected {
		return v.etag, nil
	}

	rec, etag, err := s.getRecord(ctx, key)
	switch {
	case errors.Is(err, checkpoint.ErrNotFound):
		return "", fmt.Errorf("swap %s: %w: the record is gone", key, checkpoint.ErrRegressed)
	case err != nil:
		return "", err
	case rec.Version != expected:
		return "", checkpoint.ErrConflict
	case etag == "":
		return "", fmt.Errorf("swap %s: the store returned no ETag", key)
	}

	return etag, nil
}

// Swap implements checkpoint.Store. After an error the request may still be on its way
// to the store, which then checks its condition.
func (s *Store) Swap(ctx context.Context, key string, expected uint64, rec checkpoint.Record) error {
	body, err := checkpoint.EncodeSwap(key, expected, rec)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	pause := backoff.NewExponentialBackOff()
	pause.InitialInterval, pause.MaxInterval = 5*time.Millisecond, 500*time.Millisecond
	_, err = wait.Retry(ctx, func() (struct{}, error) {
		err := s.putRecord(ctx, key, expected, rec.Version, body)
		if dial.Status(err) == http.StatusConflict {
			// The request collided with another one and had no effect. Read the record again and retry.
			return struct{}{}, err
		}

		if err != nil {
			err = backoff.Permanent(err)
		}

		return struct{}{}, err
	}, backoff.WithBackOff(pause), backoff.WithMaxElapsedTime(callTimeout))
	return err
}

func (s *Store) putRecord(ctx context.Context, key string, expected, number uint64, body []byte) error {
	in := api.PutObjectInput{Key: aws.String(s.objectName(key)), ContentType: aws.String("application/json")}
	switch {
	case !checkpoint.FenceEnabled:
	case expected == 0:
		in.IfNoneMatch = aws.String("*")
	default:
		etag, err := s.expectedETag(ctx, key, expected)
		if err != nil {
			return err
		}

		in.IfMatch = &etag
	}

	out, err := s.client.Put(ctx, in, io.NewSectionReader(bytes.NewReader(body), 0, int64(len(body))), dial.NoRetry)
	if err == nil && aws.ToString(out.ETag) == "" {
		err = errors.New("the answer has no ETag") // the store has passed the probe, so somebody else has answered
	}

	if err == nil {
		s.rememberETag(key, number, aws.ToString(out.ETag))
		return nil
	}

	s.etags.Remove(key)
	switch dial.Status(err) {
	case http.StatusPreconditionFailed, http.StatusNotFound:
		return s.explainRefusal(ctx, key, expected, err)
	}

	return fmt.Errorf("swap %s: %w", key, err)
}

// explainRefusal reads the record to find out why a condition failed. If there is no
// object, some stores answer 404 and others 412.
func (s *Store) explainRefusal(ctx context.Context, key string, expected uint64, refusal error) error {
	_, _, err := s.getRecord(ctx, key)
	switch {
	case errors.Is(err, checkpoint.ErrNotFound) && expected > 0:
		return fmt.Errorf("swap %s: %w: the record is gone", key, checkpoint.ErrRegressed)
	case errors.Is(err, checkpoint.ErrRegressed):
		return fmt.Errorf("swap %s: %w", key, err)
	case dial.Status(refusal) == http.StatusPreconditionFailed:
		return checkpoint.ErrConflict
	}

	return fmt.Errorf("swap %s: %w", key, refusal)
}

// listWorkers is how many records List reads at a time.
const listWorkers = 8

// List implements checkpoint.Store. It reads the records one by one, so they are not
// from a single point in time.
func (s *Store) List(ctx context.Context, prefix string) ([]checkpoint.Entry, error) {
	keys, err := s.listKeys(ctx, prefix)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", prefix, err)
	}

	entries := make([]checkpoint.Entry, len(keys))
	group, ctx := panics.WithContext(ctx)
	group.SetLimit(listWorkers)
	for i, key := range keys {
		group.Go(func() error {
			entries[i].Key = key
			entries[i].Record, entries[i].Err = s.Load(ctx, key)
			err := entries[i].Err
			if err != nil && !errors.Is(err, checkpoint.ErrNotFound) && !errors.Is(err, checkpoint.ErrRegressed) && !errors.Is(err, checkpoint.ErrForeign) {
				return err
			}

			return nil
		})
	}

	if err := group.Wait(); err != nil {
		return nil, fmt.Errorf("list %s: %w", prefix, err)
	}

	return slices.DeleteFunc(entries, func(e checkpoint.Entry) bool { return errors.Is(e.Err, checkpoint.ErrNotFound) }), nil
}

func (s *Store) listKeys(ctx context.Context, prefix string) ([]string, error) {
	var keys []string
	pages := api.NewListObjectsV2Paginator(s.client.API, &api.ListObjectsV2Input{
		Bucket: &s.client.Bucket, Prefix: aws.String(s.prefix + prefix),
	})
	for pages.HasMorePages() {
		page, err := s.nextPage(ctx, pages)
		if err != nil {
			return nil, err
		}

		for _, object := range page.Contents {
			key, ok := strings.CutSuffix(strings.TrimPrefix(aws.ToString(object.Key), s.prefix), recordSuffix)
			// The prefix may have matched part of the suffix.
			if ok && strings.HasPrefix(key, prefix) {
				keys = append(keys, key)
			}
		}
	}

	// S3 sorts by object name, which includes the suffix.
	slices.Sort(keys)
	return keys, nil
}

func (s *Store) nextPage(ctx context.Context, pages *api.ListObjectsV2Paginator) (*api.ListObjectsV2Output, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	page, err := pages.NextPage(ctx)
	if err != nil {
		return nil, err
	}

	if aws.ToBool(page.IsTruncated) && !pages.HasMorePages() {
		return nil, errors.New("the store does not continue its listing (use a store with ListObjectsV2)")
	}

	return page, dial.CheckListing(page)
}

// Identity implements checkpoint.Store. It names bucket, prefix and endpoint.
func (s *Store) Identity() string { return s.client.Address() }

// Close closes idle connections.
func (s *Store) Close() error {
	s.client.Close()
	return nil
}
