// Package kafka creates Kafka clients for connectors.
package kafka

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Config names a cluster and says how to log in.
type Config struct {
	// URL lists bootstrap brokers, as host or host:port, separated by commas.
	URL string
	// ClientID identifies us in the broker's logs and quotas; "" means mqb.
	ClientID string
	// DialTimeout bounds each attempt to connect; 0 means DefaultDialTimeout.
	DialTimeout time.Duration

	// Protocol is the protocol of the brokers' listener. "" is derived from TLS and
	// the login, and never sends credentials unencrypted.
	Protocol Protocol
	TLS      tlsconfig.Config
	// Username and Password are used with Mechanism. For AWS_MSK_IAM, they are the access key id and
	// the secret key. Without them, it uses the AWS identity of the process.
	Username, Password string
	// Mechanism "" means PLAIN with a Username, and OAUTHBEARER with a Token or OAuth.
	Mechanism Mechanism
	// Token is the token of OAUTHBEARER, or the session token of AWS_MSK_IAM.
	Token string
	OAuth OAuth
	// PropertiesFile is a client.properties, which fills the empty fields. Each new client reads it.
	PropertiesFile string

	// Access limits which files are read and which brokers are connected to, including
	// brokers that other brokers name.
	Access *access.Rules

	cache  *credentialCache
	stores *tls.Config // what the PKCS12 stores of the PropertiesFile have
}

// DefaultDialTimeout is how long one broker may take to accept a connection.
const DefaultDialTimeout = 5 * time.Second

const defaultPort = "9092"

// Brokers returns the addresses in the URL, with the default port if a port is missing.
// Errors don't quote the URL, which could contain a password.
func (c Config) Brokers() ([]string, error) {
	if strings.Contains(c.URL, "@") {
		return nil, errors.New("a Kafka URL must not contain credentials (use username and password)")
	}

	var brokers []string
	for s := range strings.SplitSeq(c.URL, ",") {
		s = strings.TrimSuffix(strings.TrimPrefix(strings.TrimSpace(s), "kafka://"), "/")
		if s == "" {
			continue
		}

		if strings.Contains(s, "://") || strings.Contains(s, "/") {
			return nil, fmt.Errorf("%q is not host:port", s)
		}

		host, port, err := net.SplitHostPort(s)
		if err != nil {
			host, port = strings.Trim(s, "[]"), defaultPort
		}

		if host == "" || port == "" || strings.Contains(host, ":") && net.ParseIP(host) == nil {
			return nil, fmt.Errorf("%q is not host:port", s)
		}

		brokers = append(brokers, net.JoinHostPort(host, port))
	}

	if len(brokers) == 0 {
		return nil, errors.New("the URL names no broker")
	}

	return brokers, nil
}

// Timeout returns the effective dial timeout.
func (c Config) Timeout() time.Duration {
	if c.DialTimeout > 0 {
		return c.DialTimeout
	}

	return DefaultDialTimeout
}

// Client returns a client that connects at the first request.
func Client(c Config, opts ...kgo.Opt) (*kgo.Client, error) {
	brokers, err := c.Brokers()
	if err != nil {
		return nil, err
	}

	if c, _, err = ReadProperties(c.WithCredentialCache()); err != nil {
		return nil, err
	}

	secure, err := c.securityOptions()
	if err != nil {
		return nil, err
	}

	id := cmp.Or(c.ClientID, "mqb")
	return kgo.NewClient(slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(brokers...),
		kgo.ClientID(id),
		// The route decides about longer retries (give_up_after).
		kgo.RetryTimeout(c.Timeout()),
		kgo.MetadataMinAge(metadataPace),
		// A busy broker learns about a new topic seconds after its creation. The library would wait for one second.
		kgo.UnknownTopicRetries(int(max(c.Timeout(), time.Second) / metadataPace)),
		kgo.DisableClientMetrics(),
		kgo.WithHooks(ThrottleOf(&c)),
	}, secure, opts)...)
}

// metadataPace is how often a client looks for a new leader or a new topic.
const metadataPace = 250 * time.Millisecond
