package s3store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	api "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
)

var errEndlessListing = errors.New("the store does not continue its listing")

// List implements blob.Store.
func (s *Store) List(ctx context.Context, query blob.Query) (blob.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()

	// XML cannot hold all characters of a key.
	in := &api.ListObjectsV2Input{
		Bucket: &s.client.Bucket, Prefix: &query.Prefix, MaxKeys: &query.Limit,
		ContinuationToken: optional(query.Token), EncodingType: types.EncodingTypeUrl,
	}
	if query.Shallow {
		in.Delimiter = aws.String("/")
	}

	out, err := s.client.API.ListObjectsV2(ctx, in)
	if err == nil {
		err = dial.CheckListing(out)
	}

	if err != nil {
		return blob.Page{}, err
	}

	page, err := decodePage(out)
	if aws.ToBool(out.IsTruncated) {
		if page.Next = aws.ToString(out.NextContinuationToken); page.Next == "" || page.Next == query.Token {
			return blob.Page{}, errEndlessListing
		}
	}

	return page, err
}

func decodePage(out *api.ListObjectsV2Output) (page blob.Page, err error) {
	decodeKey := func(listed *string) string {
		if out.EncodingType != types.EncodingTypeUrl {
			return aws.ToString(listed)
		}

		key, malformed := url.QueryUnescape(aws.ToString(listed))
		if malformed != nil {
			err = fmt.Errorf("key %q: %w", *listed, malformed)
		}

		return key
	}

	if page.Now, _ = middleware.GetServerTime(out.ResultMetadata); page.Now.IsZero() {
		page.Now = time.Now()
	}

	page.Objects = make([]blob.Object, len(out.Contents))
	for i, entry := range out.Contents {
		page.Objects[i] = blob.Object{Key: decodeKey(entry.Key), ETag: aws.ToString(entry.ETag), Size: aws.ToInt64(entry.Size), Modified: max(aws.ToTime(entry.LastModified).Unix(), 1)}
	}

	for _, folder := range out.CommonPrefixes {
		page.Folders = append(page.Folders, decodeKey(folder.Prefix))
	}

	return page, err
}

// Stat implements blob.Store.
func (s *Store) Stat(ctx context.Context, key string) (blob.Attributes, error) {
	ctx, cancel := context.WithTimeout(ctx, blob.CallTimeout)
	defer cancel()

	out, err := s.client.API.HeadObject(ctx, &api.HeadObjectInput{Bucket: &s.client.Bucket, Key: &key})
	if dial.Status(err) == http.StatusNotFound {
		err = fs.ErrNotExist
	}

	if err != nil {
		return blob.Attributes{}, err
	}

	return blob.Attributes{Size: aws.ToInt64(out.ContentLength), ETag: aws.ToString(out.ETag), Metadata: out.Metadata}, nil
}

// Get implements blob.Store.
func (s *Store) Get(ctx context.Context, o blob.Object, span blob.Range) (io.ReadCloser, error) {
	out, err := s.client.API.GetObject(ctx, &api.GetObjectInput{Bucket: &s.client.Bucket, Key: &o.Key, IfMatch: optional(o.ETag), Range: optional(span.Header())})
	if status := dial.Status(err); dial.Code(err) == "NoSuchKey" || status == http.StatusPreconditionFailed || status == http.StatusRequestedRangeNotSatisfiable {
		return nil, blob.ErrChanged
	}

	if err != nil {
		return nil, err
	}

	// Not every store honours If-Match and Range.
	got := blob.Object{Size: span.Offset + aws.ToInt64(out.ContentLength), Modified: max(aws.ToTime(out.LastModified).Unix(), 1)}
	if _, total, ok := strings.Cut(aws.ToString(out.ContentRange), "/"); ok && span.Length > 0 {
		got.Size, _ = strconv.ParseInt(total, 10, 64)
	}

	if o.ETag != "" {
		got.ETag = cmp.Or(aws.ToString(out.ETag), o.ETag)
	}

	switch {
	case !span.IsAnsweredBy(aws.ToString(out.ContentRange)):
		_ = out.Body.Close()
		return nil, blob.ErrNoRanges
	case o.IsListed() && got.Version() != o.Version():
		_ = out.Body.Close()
		return nil, blob.ErrChanged
	}

	return out.Body, nil
}

// optional omits an empty value from a request.
func optional(value string) *string {
	if value == "" {
		return nil
	}

	return &value
}
