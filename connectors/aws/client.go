package aws

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/aws/smithy-go"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/dial/awsclient"
	"github.com/mqbridge/mqb/internal/dial/watchdog"
	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/route"
)

const (
	// answerTimeout is how long we wait for a small answer, with all attempts. It is also how long any
	// request may make no progress.
	answerTimeout = 10 * time.Second
	// transferTimeout bounds a request that carries messages, however steadily it progresses.
	transferTimeout = 5 * time.Minute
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
	http    watchdog.Watchdog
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
		return awsclient.YieldToRetryAfter(retry.NewStandard(func(o *retry.StandardOptions) {
			o.MaxAttempts, o.MaxBackoff, o.RateLimiter = 5, time.Second, ratelimit.None
			o.Retryables = slices.Insert(o.Retryables, 0, retry.IsErrorRetryable(retry.IsErrorRetryableFunc(stopAfterSilence)))
		}))
	}
	c.http = watchdog.Watchdog{Client: connections, Silence: cmp.Or(c.config.silence, answerTimeout)}
	service.HTTPClient, c.service = c.http, &service
	return service, nil
}

// stopAfterSilence leaves the next attempt to the route, which shows the error.
func stopAfterSilence(err error) aws.Ternary {
	if errors.As(err, new(watchdog.SilenceError)) {
		return aws.FalseTernary
	}

	return aws.UnknownTernary
}

// allowWait returns an option for a request that waits on the server. load must have succeeded.
func (c *client) allowWait(wait time.Duration) func(*sqs.Options) {
	watched := c.http
	watched.Work = wait
	return func(o *sqs.Options) { o.HTTPClient = watched }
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
	if c.service != nil {
		c.http.Client.CloseIdleConnections()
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

// entryIDs name the entries of a request.
var entryIDs = [batchEntries]string{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9"}

// indexOf returns the index of an entry among n, or -1.
func indexOf(id *string, n int) int { return slices.Index(entryIDs[:n], aws.ToString(id)) }

// results has the error of each entry of a request, or nil if the answer confirms it.
type results []error

func newResults(n int) results { return slices.Repeat(results{errNoResult}, n) }

func (r results) set(id *string, err error) {
	if i := indexOf(id, len(r)); i >= 0 {
		r[i] = err
	}
}

// errNoResult is the error of an entry that the answer doesn't mention.
var errNoResult = errors.New("the answer has no result for a message")

// entryError is why a single entry of a request failed.
func entryError(code, message *string) error {
	return &smithy.GenericAPIError{Code: aws.ToString(code), Message: cmp.Or(aws.ToString(message), "refused")}
}

// inParallel calls do for all items, as many at a time as a request can have.
func inParallel[T any](items []T, do func(chunk []T) error) error {
	var requests panics.Group
	requests.SetLimit(concurrentRequests)
	for chunk := range slices.Chunk(items, batchEntries) {
		requests.Go(func() error { return do(chunk) })
	}

	return requests.Wait()
}
