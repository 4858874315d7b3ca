package s3store

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/dial/awsclient"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
)

// maxPutBytes is the most that S3 accepts in one PUT.
const maxPutBytes = 5 << 30

// condition returns the value of If-None-Match.
func condition(u blob.Upload) *string {
	if u.OnlyIfAbsent {
		return aws.String("*")
	}

	return nil
}

// checkGate returns an option for requests.
func checkGate(u blob.Upload) func(*api.Options) {
	return func(o *api.Options) {
		if u.Gate != nil {
			o.APIOptions = append(o.APIOptions, awsclient.Gate(u.Gate))
		}
	}
}

// Put implements blob.Store. It uses a multipart upload if the object is large, or too large for the store
// or a proxy in front of it.
func (s *Store) Put(ctx context.Context, u blob.Upload) error {
	size := u.Content.Size()
	var err error
	if size > s.MultipartBytes {
		err = s.putInChunks(ctx, u, chunkBytes)
	}

	if size <= s.MultipartBytes || errors.Is(err, errNoMultipart) && size <= maxPutBytes {
		err = s.putWhole(ctx, u)
	}

	if !isTooLarge(err) || size <= MinChunkBytes {
		return err
	}

	inSmallChunks := s.putInChunks(ctx, u, MinChunkBytes)
	if errors.Is(inSmallChunks, errNoMultipart) {
		return fmt.Errorf("%w; %w", err, inSmallChunks)
	}

	return inSmallChunks
}

func isTooLarge(err error) bool {
	return dial.Status(err) == http.StatusRequestEntityTooLarge || dial.Code(err) == "EntityTooLarge"
}

// putWhole creates an object with one request.
func (s *Store) putWhole(ctx context.Context, u blob.Upload) error {
	in := api.PutObjectInput{Key: &u.Key, Metadata: u.Metadata, IfNoneMatch: condition(u)}
	out, err := s.client.Put(ctx, in, u.Content, checkGate(u))
	if err != nil {
		return s.explainFailure(ctx, u, err)
	}

	if aws.ToString(out.ETag) == "" {
		return s.confirm(ctx, u, "") // a proxy may have answered
	}

	return nil
}

// explainFailure returns fs.ErrExist if the last request of an upload failed because the object exists.
func (s *Store) explainFailure(ctx context.Context, u blob.Upload, err error) error {
	if !u.OnlyIfAbsent {
		return err
	}

	if dial.Status(err) == http.StatusPreconditionFailed {
		return fs.ErrExist
	}

	if isOvertaken(err) {
		if _, missing := s.Stat(ctx, u.Key); missing == nil {
			return fs.ErrExist
		}
	}

	return err
}

// isOvertaken reports whether a request met another one, which may have failed too. A multipart upload
// is gone once any request has completed or aborted it.
func isOvertaken(err error) bool {
	return dial.Status(err) == http.StatusConflict || dial.Code(err) == "NoSuchUpload"
}

// confirm looks for an object whose upload ended with an answer that proves nothing. etag is that of
// the answer, or "".
func (s *Store) confirm(ctx context.Context, u blob.Upload, etag string) error {
	found, err := s.Stat(ctx, u.Key)
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && found.Size != u.Content.Size():
		return errors.New("the upload seemed to succeed, but the store doesn't have the object (check that the endpoint is an S3 server)")
	case err != nil:
		return fmt.Errorf("confirm the upload: %w", err)
	case u.OnlyIfAbsent && (etag == "" || etag != found.ETag):
		return fs.ErrExist // it may be that of another writer
	}

	return nil
}
