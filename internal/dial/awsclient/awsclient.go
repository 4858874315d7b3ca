// Package awsclient sets up clients of the AWS SDK, within the access rules of a node.
package awsclient

import (
	"context"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"

	"github.com/mqbridge/mqb/internal/dial/httpclient"
	"github.com/mqbridge/mqb/internal/security/access"
)

const (
	// connectTimeout bounds each attempt to connect.
	connectTimeout = 5 * time.Second
	// signInTimeout bounds each request for the credentials of a role. The SDK shares that request among all
	// calls, and ignores their deadlines.
	signInTimeout = 10 * time.Second
	// pingInterval is how long an HTTP/2 connection may be silent before it is tested.
	pingInterval = 10 * time.Second
)

// Settings are what a route says about a service. The SDK looks for the others in the
// environment, the shared configuration and the role of the machine.
type Settings struct {
	Region string
	// Endpoint is the address of a server other than AWS. With access rules, it only gets credentials of
	// the route, never those of the node.
	Endpoint             string
	KeyID, Secret, Token string
	// Remedy says how to write credentials into the route.
	Remedy string
}

// Load returns the configuration of a client, and its HTTP client, whose idle connections the
// caller closes. It sends no request, except to obtain the machine's own credentials.
func (s Settings) Load(ctx context.Context, rules *access.Rules, options ...func(*config.LoadOptions) error) (aws.Config, *http.Client, error) {
	// The region becomes a part of the host name. With dots, it can name a server of another AWS customer.
	if (s.Endpoint != "" || strings.Contains(s.Region, ".")) && s.KeyID == "" {
		if err := rules.CheckIdentity(s.Remedy); err != nil {
			return aws.Config{}, nil, err
		}
	}

	if s.Region != "" {
		options = append(options, config.WithRegion(s.Region))
	}

	if s.KeyID != "" {
		options = append(options, config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(s.KeyID, s.Secret, s.Token)))
	}

	// The SDK adds AWS_CA_BUNDLE only to a client of its own type.
	signIn := awshttp.NewBuildableClient().WithTimeout(signInTimeout).WithTransportOptions(func(transport *http.Transport) {
		httpclient.Configure(transport, httpclient.SignIn, access.Dialer{})
	})
	options = append(options, config.WithHTTPClient(signIn),
		config.WithEndpointCredentialOptions(func(o *endpointcreds.Options) { o.HTTPClient = signIn }))

	cfg, err := config.LoadDefaultConfig(ctx, options...)
	if err != nil {
		return aws.Config{}, nil, err
	}

	// Use a transport that can be closed, with the authorities of AWS_CA_BUNDLE.
	plain, ok := cfg.HTTPClient.(*awshttp.BuildableClient)
	if !ok {
		plain = awshttp.NewBuildableClient()
	}

	transport := plain.GetTransport()
	dialer := access.Dialer{Dialer: net.Dialer{Timeout: connectTimeout, KeepAlive: 10 * time.Second}, Rules: rules}
	httpclient.Configure(transport, httpclient.Cloud, dialer)
	transport.HTTP2 = &http.HTTP2Config{SendPingTimeout: pingInterval}

	client := httpclient.NewClient(transport)
	cfg.HTTPClient = client
	return cfg, client, nil
}
