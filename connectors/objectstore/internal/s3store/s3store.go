// Package s3store is the blob.Store of S3 and compatible stores.
package s3store

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	api "github.com/aws/aws-sdk-go-v2/service/s3"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/mqbridge/mqb/checkpoint"
	"github.com/mqbridge/mqb/checkpoint/s3"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/dial/awsclient"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Store is a bucket.
type Store struct {
	// MultipartBytes is the size above which objects are uploaded in chunks.
	MultipartBytes int64

	client           *dial.Client
	url, folder      string
	rules            *access.Rules
	multipartVerdict atomic.Pointer[error] // of probeMultipart
}

// Parse reads an s3:// or s3a:// URL.
func Parse(raw string) (blob.Location, error) {
	if rest, ok := strings.CutPrefix(raw, "s3a:"); ok {
		raw = "s3:" + rest
	}

	config, err := dial.Parse(raw)
	if err != nil {
		return blob.Location{}, err
	}

	u, _ := url.Parse(raw) // dial.Parse has checked it
	at := blob.NewLocation("s3://"+config.Bucket+"/", u.Path)
	at.Server, at.HashesContent = strings.ToLower(strings.TrimSuffix(u.Query().Get("endpoint"), "/")), true
	at.Open = func(ctx context.Context, options blob.Options) (blob.Store, error) {
		config := config
		config.Silence = options.Silence
		client, err := config.Open(access.NewContext(ctx, options.Rules), yieldToRetryAfter)
		if err != nil {
			return nil, err
		}

		return &Store{MultipartBytes: DefaultMultipartBytes, client: client, url: raw, folder: at.Folder(), rules: options.Rules}, nil
	}

	return at, nil
}

func yieldToRetryAfter(o *api.Options) {
	if retryer, ok := o.Retryer.(aws.RetryerV2); ok {
		o.Retryer = awsclient.YieldToRetryAfter(retryer)
	}
}

func (s *Store) String() string { return s.client.Address() }

// Close implements blob.Store.
func (s *Store) Close() error {
	s.client.Close()
	return nil
}

// Delete implements blob.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	_, err := s.client.API.DeleteObject(ctx, &api.DeleteObjectInput{Bucket: &s.client.Bucket, Key: &key})
	return err
}

// Probe implements blob.Store. Parts are only created, so the store needs no If-Match.
func (s *Store) Probe(ctx context.Context) error {
	return s3.ProbeCreate(access.NewContext(ctx, s.rules), s.url)
}

// remedies are errors that an operator has to fix.
var remedies = map[string]blob.Failure{
	"NoSuchBucket":          {Remedy: "create the bucket, or correct its name"},
	"AccessDenied":          {ReadRemedy: "allow ListBucket and GetObject, and kms:Decrypt if KMS encrypts the objects"},
	"InvalidAccessKeyId":    {Remedy: "correct the credentials"},
	"SignatureDoesNotMatch": {Remedy: "correct the credentials"},
	"NotImplemented":        {Remedy: "use a store with conditional writes, or name_by: write_time"},
	"ExpiredToken":          {Remedy: "renew the credentials"},
	"RequestTimeTooSkewed":  {Remedy: "correct the clock of the node"},
	"PermanentRedirect":     {Remedy: "set the region of the bucket with ?region="},
	"InvalidObjectState":    {ReadRemedy: "restore the object from the archive, or move it out of the prefix"},
}

// Explain implements blob.Store.
func (s *Store) Explain(err error) blob.Failure {
	failure := remedies[dial.Code(err)]
	if dial.Code(err) == "AccessDenied" {
		failure.Remedy = s.client.DeniedWriteHint()
	}

	failure.RetryAfter = awsclient.RetryAfter(err)
	switch {
	case errors.Is(err, checkpoint.ErrUnsafe):
		failure.Kind = blob.Unsafe
	case errors.Is(err, errEndlessListing):
		failure.Kind, failure.Remedy = blob.Unusable, "use a store with ListObjectsV2"
	case isTooLarge(err):
		failure.Kind, failure.Remedy = blob.TooLarge, "let the store and its proxies accept larger requests, or multipart uploads with requests of 5 MiB"
	case dial.IsRefusal(err) && dial.Status(err) == http.StatusForbidden:
		failure.Kind = blob.Denied
	case dial.IsRefusal(err):
		failure.Kind = blob.Unsupported
	case dial.Status(err) == http.StatusBadGateway, errors.As(err, new(*smithyhttp.RequestSendError)) && blob.IsHangUp(err):
		failure.Kind = blob.Interrupted
	}

	return failure
}
