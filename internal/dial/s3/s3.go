// Package s3 creates clients of S3 and compatible stores, for checkpoint stores and
// connectors. It parses URLs, selects credentials, and classifies errors.
package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"

	"github.com/mqbridge/mqb/internal/dial/awsclient"
	"github.com/mqbridge/mqb/internal/dial/watchdog"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Config is a parsed URL:
//
//	s3://[key id:secret@]bucket[/prefix][?endpoint=https://host:port][&region=name][&sse=method][&sse_kms_key_id=key]
//
// The secret must be percent-encoded, since a slash would end it. If the URL omits a
// setting, the SDK looks for it in the environment, the shared configuration and the
// role of the machine. With access rules, these credentials are only sent to AWS, never
// to an endpoint in a URL.
type Config struct {
	Bucket string
	// Prefix of the objects, without leading or trailing slashes; may be empty.
	Prefix string
	// Silence is how long a request may make no progress. The default is 30 s.
	Silence time.Duration

	endpoint, region string
	keyID, secret    string
	encryption       encryption
}

// defaultRegion is used if an endpoint is given without a region. Signatures contain a
// region, and most S3-compatible stores accept this one.
const defaultRegion = "us-east-1"

const defaultSilence = 30 * time.Second

// Parse reads an s3:// URL. Errors never contain the secret (invariant 11).
func Parse(rawURL string) (Config, error) {
	if !strings.HasPrefix(rawURL, "s3://") {
		return Config{}, errors.New("s3: not an s3:// URL")
	}

	u, err := url.Parse(rawURL)
	if err != nil {
		return Config{}, errors.New("s3: the URL is malformed (check that the secret is percent-encoded)")
	}

	if u.Hostname() == "" || u.Port() != "" || u.Fragment != "" {
		return Config{}, errors.New("s3: the URL must be s3://bucket/prefix (name a server with ?endpoint=)")
	}

	c := Config{Bucket: u.Hostname(), Prefix: strings.Trim(u.Path, "/")}
	if u.User != nil {
		c.keyID = u.User.Username()
		c.secret, _ = u.User.Password()
		if c.keyID == "" || c.secret == "" {
			return Config{}, errors.New("s3: credentials in the URL need both a key id and a secret")
		}
	}

	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Config{}, errors.New("s3: the parameters of the URL are malformed")
	}

	for name, values := range query {
		if len(values) != 1 || values[0] == "" {
			return Config{}, fmt.Errorf("s3: parameter %q of the URL needs exactly one value", name)
		}

		switch name {
		case "endpoint":
			if c.endpoint, err = normalizeEndpoint(values[0]); err != nil {
				return Config{}, err
			}
		case "region":
			c.region = values[0]
		case "sse":
			c.encryption.method = types.ServerSideEncryption(values[0])
		case "sse_kms_key_id":
			c.encryption.keyID = &values[0]
		default:
			return Config{}, fmt.Errorf("s3: the URL has an unknown parameter %q (use endpoint, region, sse or sse_kms_key_id)", name)
		}
	}

	if err := c.encryption.validate(); err != nil {
		return Config{}, err
	}

	return c, nil
}

// normalizeEndpoint checks an endpoint and returns its canonical spelling.
func normalizeEndpoint(raw string) (string, error) {
	u, err := url.Parse(raw)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return "", errors.New("s3: the endpoint must be http://host:port or https://host:port")
	}

	if u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return "", errors.New("s3: the endpoint must not contain credentials or parameters")
	}

	return u.Scheme + "://" + strings.ToLower(u.Host) + strings.TrimSuffix(u.Path, "/"), nil
}

// Client is an SDK client with the bucket and prefix of its URL. It is safe for
// concurrent use.
type Client struct {
	API *s3.Client
	// Bucket and Prefix are those of the URL.
	Bucket, Prefix string

	http       watchdog.Watchdog
	encryption encryption
	lacksCRC32 atomic.Bool
}

// Open returns a client. It sends no request, except to obtain the machine's own
// credentials. The caller closes the client.
func (c Config) Open(ctx context.Context, options ...func(*s3.Options)) (*Client, error) {
	settings := awsclient.Settings{
		Region: c.region, Endpoint: c.endpoint, KeyID: c.keyID, Secret: c.secret,
		Remedy: "write s3://KEY:SECRET@BUCKET",
	}
	// Not every store supports the checksums of the SDK. See Checksum.
	cfg, hc, err := settings.Load(ctx, access.FromContext(ctx),
		config.WithRequestChecksumCalculation(aws.RequestChecksumCalculationWhenRequired),
		config.WithResponseChecksumValidation(aws.ResponseChecksumValidationWhenRequired))
	if err != nil {
		return nil, fmt.Errorf("s3: configuration for bucket %s: %w", c.Bucket, err)
	}

	watched := watchdog.Watchdog{Client: hc, Silence: cmp.Or(c.Silence, defaultSilence)}
	cfg.HTTPClient = watched
	api := s3.NewFromConfig(cfg, append(options, func(o *s3.Options) {
		if c.encryption.method != "" {
			o.APIOptions = append(o.APIOptions, c.encryption.addTo)
		}

		if c.endpoint != "" {
			o.BaseEndpoint = aws.String(c.endpoint)
		}

		if o.BaseEndpoint != nil {
			o.UsePathStyle = true
			o.Region = cmp.Or(o.Region, defaultRegion)
		}
	})...)
	if api.Options().Region == "" {
		return nil, fmt.Errorf("s3: no region for bucket %s (add ?region= to the URL, or set AWS_REGION)", c.Bucket)
	}

	return &Client{API: api, Bucket: c.Bucket, Prefix: c.Prefix, http: watched, encryption: c.encryption}, nil
}

// Close closes idle connections.
func (c *Client) Close() { c.http.Client.CloseIdleConnections() }

// AllowWork returns an option for a request that keeps the store busy. It may be silent for that much longer.
func (c *Client) AllowWork(work time.Duration) func(*s3.Options) {
	watched := c.http
	watched.Work = work
	return func(o *s3.Options) { o.HTTPClient = watched }
}

// CheckListing returns an error for an answer that is not a listing, such as the page of a proxy. The SDK
// takes it for an empty one.
func CheckListing(page *s3.ListObjectsV2Output) error {
	if page.IsTruncated == nil && page.Name == nil && page.KeyCount == nil && len(page.Contents) == 0 {
		return errors.New("the answer is not a listing (check that the endpoint is an S3 server)")
	}

	return nil
}

// Address returns bucket, prefix and any custom endpoint without secrets, for example
// "s3://bucket/prefix?endpoint=http://127.0.0.1:9000".
func (c *Client) Address() string {
	address := "s3://" + c.Bucket
	if c.Prefix != "" {
		address += "/" + c.Prefix
	}

	if endpoint := c.API.Options().BaseEndpoint; endpoint != nil {
		// The endpoint may come from the environment and contain a password.
		if u, err := url.Parse(*endpoint); err == nil {
			address += "?endpoint=" + u.Scheme + "://" + u.Host + strings.TrimSuffix(u.Path, "/")
		}
	}

	return address
}

// NoRetry disables the SDK's retries. If a conditional PUT succeeded but its reply was
// lost, the retry would find the new object and fail.
func NoRetry(o *s3.Options) { o.Retryer = aws.NopRetryer{} }

// Status returns the HTTP status of an error, 0 if the store did not answer.
func Status(err error) int { return awsclient.Status(err) }

// otherFailures are codes with status 400 that say nothing about what a store supports.
var otherFailures = []string{
	"AuthorizationHeaderMalformed", "BadDigest", "ExpiredToken", "IncompleteBody", "InvalidBucketName", "InvalidToken", "RequestTimeout", "TokenRefreshRequired",
}

// IsRefusal reports whether the store doesn't know or doesn't allow a kind of request.
func IsRefusal(err error) bool {
	if code := Code(err); slices.Contains(otherFailures, code) || strings.HasPrefix(code, "KMS.") {
		return false
	}

	return slices.Contains([]int{http.StatusBadRequest, http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotImplemented}, Status(err))
}

// Code returns the error code that the store sent, such as "NoSuchBucket", or "".
func Code(err error) string {
	var api smithy.APIError
	if Status(err) != 0 && errors.As(err, &api) {
		return api.ErrorCode()
	}

	return ""
}
