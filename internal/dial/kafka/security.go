package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/security/access"
)

// Protocol is the security protocol of a listener, with Kafka's own names.
type Protocol string

const (
	Plaintext     Protocol = "plaintext"
	SSL           Protocol = "ssl"
	SASLPlaintext Protocol = "sasl_plaintext"
	SASLSSL       Protocol = "sasl_ssl"
)

var protocols = []Protocol{Plaintext, SSL, SASLPlaintext, SASLSSL}

// effectiveProtocol returns the configured protocol or derives it. With a login the
// default is TLS, so that credentials are only sent unencrypted if sasl_plaintext is
// configured.
func (c *Config) effectiveProtocol() Protocol {
	switch {
	case c.Protocol != "":
		return c.Protocol
	case c.EffectiveMechanism() != "":
		return SASLSSL
	case c.TLS.Given():
		return SSL
	}

	return Plaintext
}

// Encrypted reports whether connections use TLS.
func (c *Config) Encrypted() bool {
	protocol := c.effectiveProtocol()
	return protocol == SSL || protocol == SASLSSL
}

// ValidateSecurity returns contradictions in the configuration. It reads no files.
func (c *Config) ValidateSecurity() []error {
	errs := c.TLS.Validate()
	protocol := c.effectiveProtocol()
	switch {
	case c.PropertiesFile != "":
		return nil // the file may have the rest, so ReadProperties checks it all
	case !slices.Contains(protocols, protocol):
		return append(errs, fmt.Errorf("security.protocol: %q is not one of %s", protocol, joinNames(protocols)))
	case c.TLS.Given() && !c.Encrypted():
		errs = append(errs, fmt.Errorf("tls: security.protocol %s does not use TLS", protocol))
	}

	if err := c.validateLogin(protocol); err != nil {
		errs = append(errs, err)
	}

	return errs
}

func joinNames[S ~string](names []S) string {
	var out []string
	for _, name := range names {
		out = append(out, string(name))
	}

	return strings.Join(out, ", ")
}

// dialTLS returns a dial function that uses TLS and verifies the requested host.
func dialTLS(dial dialFunc, timeout time.Duration, settings *tls.Config) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}

		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}

		named := settings.Clone()
		named.ServerName = host
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()

		secure := tls.Client(conn, named)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, err
		}

		return secure, nil
	}
}

// securityOptions returns the client options for TLS and login.
func (c *Config) securityOptions() ([]kgo.Opt, error) {
	if errs := c.ValidateSecurity(); len(errs) > 0 {
		return nil, errors.Join(errs...)
	}

	dialer := access.Dialer{Dialer: net.Dialer{Timeout: c.Timeout()}, Rules: c.Access}
	dial := silentBrokers.watch(dialer.DialContext)
	opts := []kgo.Opt{kgo.Dialer(dial)}
	if c.Encrypted() {
		tlsConfig, err := c.TLS.Client(c.Access)
		if err != nil {
			return nil, err
		}

		c.addStores(tlsConfig)
		opts = []kgo.Opt{kgo.Dialer(dialTLS(dial, c.Timeout(), tlsConfig))}
	}

	if mechanism := c.saslMechanism(); mechanism != nil {
		opts = append(opts, kgo.SASL(mechanism))
	}

	return opts, nil
}
