package aws

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"
	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/awsclient"
	"github.com/mqbridge/mqb/route"
)

const (
	// answerTimeout is how long we wait for an answer, with all attempts.
	answerTimeout = 10 * time.Second
	// batchEntries is how many messages a request can have.
	batchEntries = 10
	// concurrentRequests is how many requests for different messages run at once.
	concurrentRequests = 8
)

// client is what a source and a sink have in common. They share connections with their readers and
// writers.
type client struct {
	config *Config
	spec   *route.Spec

	// wasRefused is set when AWS refuses the credentials.
	wasRefused atomic.Bool

	mu      sync.Mutex
	service *aws.Config
	http    *http.Client
}

// load returns the configuration of the SDK's clients.
func (c *client) load(ctx context.Context) (aws.Config, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.service != nil {
		return *c.service, nil
	}

	settings := awsclient.Settings{
		Region: c.config.region(), Endpoint: c.config.endpoint(),
		KeyID: c.config.AccessKey, Secret: c.config.SecretKey, Token: c.config.SessionToken,
		Remedy: "set access_key and secret_key",
	}
	service, connections, err := settings.Load(ctx, c.spec.Access)
	if err != nil {
		return service, c.wrapError("configure the client", err)
	}

	if service.Region == "" {
		return service, connectors.Permanent(fmt.Errorf("route %s: aws: no region", c.spec.Name), "set region, or AWS_REGION on the node")
	}

	if _, err := service.Credentials.Retrieve(ctx); err != nil {
		connections.CloseIdleConnections()
		return service, c.wrapError("sign in", &smithy.GenericAPIError{Code: "NoCredentials", Message: "the node has no AWS identity: " + err.Error()})
	}

	if settings.Endpoint != "" {
		service.BaseEndpoint = &settings.Endpoint
	}

	service.Credentials = c.reloadCredentials(settings, service.Credentials)
	service.Retryer = func() aws.Retryer {
		return retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.MaxBackoff, o.RateLimiter = 5, time.Second, ratelimit.None
		})
	}
	c.service, c.http = &service, connections
	return service, nil
}

// reloadCredentials returns a provider that looks for credentials again after AWS has refused them. The SDK
// reads the credentials file only once, so it would miss a rotated key.
func (c *client) reloadCredentials(settings awsclient.Settings, provider aws.CredentialsProvider) aws.CredentialsProviderFunc {
	var current atomic.Pointer[aws.CredentialsProvider]
	current.Store(&provider)

	return func(ctx context.Context) (aws.Credentials, error) {
		if c.wasRefused.Swap(false) {
			service, _, err := settings.Load(ctx, c.spec.Access)
			if err == nil {
				_, err = service.Credentials.Retrieve(ctx) // The file may be half written.
			}

			if err == nil {
				current.Store(&service.Credentials)
			}
		}

		return (*current.Load()).Retrieve(ctx)
	}
}

// Close implements connectors.Source and connectors.Sink. Requests are still possible.
func (c *client) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.http != nil {
		c.http.CloseIdleConnections()
	}

	return nil
}

// findQueue returns a client of SQS and the attributes of the queue. The attributes are empty if we
// lack the permission to read them. Sending and receiving work without it.
func (c *client) findQueue(ctx context.Context, names ...types.QueueAttributeName) (*sqs.Client, map[string]string, error) {
	service, err := c.load(ctx)
	if err != nil {
		return nil, nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	queues := sqs.NewFromConfig(service)
	found, err := queues.GetQueueAttributes(ctx, &sqs.GetQueueAttributesInput{QueueUrl: aws.String(c.config.queueURL()), AttributeNames: names})
	if isDenied(err) {
		return queues, nil, nil
	}

	if err != nil {
		return nil, nil, c.wrapError("find queue "+c.config.queueURL(), err)
	}

	return queues, found.Attributes, nil
}

// isDenied reports whether the identity is known but lacks a permission.
func isDenied(err error) bool { return strings.HasPrefix(codeOf(err), "AccessDenied") }

// isMissing reports whether the queue or topic doesn't exist.
func isMissing(err error) bool {
	code := codeOf(err)
	return strings.Contains(code, "NonExistentQueue") || code == "QueueDoesNotExist" || strings.HasPrefix(code, "NotFound")
}

// codeOf returns the error code of an answer without its name space, or "".
func codeOf(err error) string {
	if answer, ok := errors.AsType[smithy.APIError](err); ok {
		code := answer.ErrorCode()
		return strings.TrimPrefix(code[strings.IndexByte(code, '#')+1:], "AWS.SimpleQueueService.")
	}

	return ""
}

const (
	wrongKeyCodes   = "InvalidClientTokenId UnrecognizedClient InvalidAccessKeyId SignatureDoesNotMatch InvalidSignature IncompleteSignature AuthFailure"
	expiredKeyCodes = "ExpiredToken RequestExpired"
)

// remedies say what an answer means for the route and what to do about it. The route keeps retrying,
// so it recovers once the problem is fixed in AWS.
var remedies = []struct{ codes, hint string }{
	{"NonExistentQueue QueueDoesNotExist NotFound", "create it, or correct its address and region"},
	{wrongKeyCodes, "check access_key, secret_key and the clock of the node"},
	{"NoCredentials", "set access_key and secret_key, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY on the node"},
	{expiredKeyCodes, "renew session_token, and check the clock of the node"},
	{"AccessDenied AuthorizationError KmsAccessDenied KMSAccessDenied", "allow the identity of the route this action"},
	{"Throttl", "too many requests: add a limiter to the route, or raise the quota in AWS"},
	{"OverLimit", "too many messages of the queue are being processed: read it with fewer routes"},
}

// wrapError adds the operation, the class and a hint to an error.
func (c *client) wrapError(operation string, err error) error {
	wrapped := fmt.Errorf("route %s: aws: %s: %w", c.spec.Name, operation, shorten(err))
	if errors.Is(err, context.Canceled) {
		return wrapped
	}

	code := codeOf(err)
	for _, remedy := range remedies {
		for name := range strings.FieldsSeq(remedy.codes) {
			if strings.Contains(code, name) {
				if remedy.codes == wrongKeyCodes || remedy.codes == expiredKeyCodes {
					c.wasRefused.Store(true)
				}

				return &connectors.Error{Class: connectors.ClassRetryable, Err: wrapped, Hint: remedy.hint}
			}
		}
	}

	return connectors.Connection(wrapped)
}

// shortError is an error whose text leaves out the SDK's chain of operations.
type shortError struct {
	text string
	err  error
}

func (e shortError) Error() string { return e.text }
func (e shortError) Unwrap() error { return e.err }

func shorten(err error) error {
	if answer, ok := errors.AsType[smithy.APIError](err); ok {
		return shortError{strings.TrimSuffix(answer.ErrorMessage(), ".") + " [" + codeOf(err) + "]", err}
	}

	if errors.Is(err, context.DeadlineExceeded) {
		return shortError{fmt.Sprintf("no answer after %v", answerTimeout), err}
	}

	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		return shortError{"connection lost", err}
	}

	if request, ok := errors.AsType[*url.Error](err); ok {
		return shortError{request.Err.Error(), err}
	}

	return err
}

// entryIDs name the entries of a request.
var entryIDs = [batchEntries]string{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9"}

// indexOf returns the index of an entry among n, or -1.
func indexOf(id *string, n int) int { return slices.Index(entryIDs[:n], aws.ToString(id)) }

// entryError is why a single entry of a request failed.
func entryError(code, message *string) error {
	return &smithy.GenericAPIError{Code: aws.ToString(code), Message: cmp.Or(aws.ToString(message), "refused")}
}

// inParallel calls do for all items, as many at a time as a request can have.
func inParallel[T any](items []T, do func(chunk []T) error) error {
	var requests errgroup.Group
	requests.SetLimit(concurrentRequests)
	for chunk := range slices.Chunk(items, batchEntries) {
		requests.Go(func() error { return do(chunk) })
	}

	return requests.Wait()
}
