package host

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/security/auth"
)

// usesTLS reports whether the node uses TLS.
func (c *Config) usesTLS() bool { return c.Access.CertFile != "" }

// clientCertificates reports whether clients may authenticate with a certificate.
func (c *Config) clientCertificates() bool {
	return c.Access.CAFile != "" && (c.TLSClientAuth || c.Access.TokenFile == "")
}

// checkAccess finds settings that would let in everybody, or nobody.
func (c *Config) checkAccess(bad func(format string, args ...any)) {
	a := c.Access
	if (a.CertFile == "") != (a.KeyFile == "") {
		bad("--tls-cert and --tls-key must be set together")
	}

	if !c.usesTLS() && (a.CAFile != "" || a.ServerName != "" || c.TLSClientAuth) {
		bad("--tls-ca, --tls-server-name and --tls-client-auth need --tls-cert and --tls-key")
	}

	if c.TLSClientAuth && a.CAFile == "" {
		bad("--tls-client-auth needs --tls-ca")
	}

	if c.usesTLS() && a.CAFile == "" && len(c.Join) > 0 {
		bad("--join with TLS needs --tls-ca, since members of the embedded raft authenticate with its certificates")
	}

	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		bad("--listen %s: must be host:port", c.Listen)
		return
	}

	// Without authentication, any client on the network could control the cluster.
	ip, err := netip.ParseAddr(host)
	loopback := host == "localhost" || err == nil && ip.IsLoopback()
	if !loopback && !(c.usesTLS() && (a.TokenFile != "" || a.CAFile != "")) {
		bad("--listen %s: other machines can connect (set --tls-cert, --tls-key, and --tls-ca or --token-file; or listen on 127.0.0.1 and use a tunnel)", c.Listen)
	}

	if isUnspecified(host) && c.Advertise == "" && machineName() == "" {
		bad("--listen %s: set --advertise, since this machine has no host name", c.Listen)
	}
}

// isUnspecified reports whether host means all addresses of this machine.
func isUnspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}

// machineName returns the host name of this machine, or "".
func machineName() string {
	name, _ := os.Hostname()
	return name
}

// AdvertisedAddress returns the address at which other nodes reach a node that listens at listen.
func (c *Config) AdvertisedAddress(listen string) string {
	host, port, err := net.SplitHostPort(listen)
	switch {
	case c.Advertise != "":
		return c.Advertise
	case err == nil && isUnspecified(host):
		return net.JoinHostPort(machineName(), port)
	}

	return listen
}

// nodeAccess authenticates clients and members, and has the credentials of this node. It reads
// its files again after they change.
type nodeAccess struct {
	audit *auth.Audit
	// tokens is nil if only certificates are valid.
	tokens *auth.Reloader[[]*auth.Token]
	// certificate is nil without TLS.
	certificate *auth.Reloader[*tls.Config]
	// names are the names in the certificate, which clients may use for this node.
	names []string
	peer  func(ctx context.Context, address, path string) (*http.Response, error)
}

// openAccess reads the credentials. Without a token file and a CA, the node uses the token of its
// user, which is created if necessary.
func (c *Config) openAccess(log *slog.Logger) (*nodeAccess, error) {
	a := &nodeAccess{audit: auth.NewAudit(log)}
	var err error

	if c.Access.TokenFile == "" && c.Access.CAFile == "" {
		if c.Access.TokenFile, err = c.createToken(log); err != nil {
			return nil, usageError(err)
		}
	}

	if file := c.Access.TokenFile; file != "" {
		if a.tokens, err = auth.NewReloader(log, func() ([]*auth.Token, error) { return readNodeTokens(file) }, file); err != nil {
			return nil, usageError(err)
		}
	}

	if c.usesTLS() {
		if a.certificate, err = auth.NewReloader(log, c.Access.TLS, c.Access.CertFile, c.Access.KeyFile, c.Access.CAFile); err != nil {
			return nil, usageError(err)
		}

		if leaf := a.certificate.Get().Certificates[0].Leaf; leaf != nil {
			a.names = leaf.DNSNames
		}
	}

	a.peer = c.Access.Peer()
	return a, nil
}

// createToken returns the token file of the user. Services and containers often have no home that
// they can write. Then the token is in the data directory, where deploy/ puts it too.
func (c *Config) createToken(log *slog.Logger) (string, error) {
	path, err := auth.CreateUserFile()
	if err == nil {
		return path, nil
	}

	path = filepath.Join(c.DataDir, "mqb", "token")
	if auth.CreateFile(path) != nil {
		return "", err
	}

	log.Warn("this user has no usable home, so the token is in the data directory (give it to mqbctl and other nodes with --token-file)", "file", path)
	return path, nil
}

func usageError(err error) error { return &api.Error{Message: err.Error(), Code: api.CodeUsage} }

// readNodeTokens reads the valid tokens. This node uses the first one for other nodes, so that
// must have the role admin.
func readNodeTokens(file string) ([]*auth.Token, error) {
	tokens, err := auth.ReadTokens(file)
	if err == nil && tokens[0].Role != auth.Admin {
		err = fmt.Errorf("token file %s: the first token has the role %s, but nodes use it to authenticate (move a token with the role admin to the top)", file, tokens[0].Role)
	}

	return tokens, err
}

// validTokens returns the function for api.Config; nil if there are no tokens.
func (a *nodeAccess) validTokens() func() []*auth.Token {
	if a.tokens == nil {
		return nil
	}

	return a.tokens.Get
}

// wrapListener wraps l with TLS if the node has a certificate, else with token authentication.
func (a *nodeAccess) wrapListener(l net.Listener) net.Listener {
	l = auth.Limit(l)
	if a.certificate == nil {
		return auth.NewListener(l, a.tokens.Get, func(from net.Addr, err error) { a.audit.Refused(from.String(), "connect", err) })
	}

	return tls.NewListener(l, &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			current := a.certificate.Get()
			conf := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: current.Certificates}
			if current.RootCAs != nil {
				// Optional, since clients may use a token, and health checks need neither.
				conf.ClientAuth, conf.ClientCAs = tls.VerifyClientCertIfGiven, current.RootCAs
			}

			return conf, nil
		},
	})
}

// dialMember connects to another member of the embedded raft and authenticates this node.
func (a *nodeAccess) dialMember(ctx context.Context, network, address string) (net.Conn, error) {
	if a.certificate != nil {
		return (&tls.Dialer{Config: a.certificate.Get()}).DialContext(ctx, network, address)
	}

	return auth.Dial(ctx, address, a.tokens.Get())
}

// verifyMember authenticates another member of the embedded raft. With TLS, it needs a certificate
// of --tls-ca, so without --tls-ca no node can join. Without TLS, it needs an admin token.
func (a *nodeAccess) verifyMember(c net.Conn) error {
	err := a.isMember(c)
	if err != nil {
		a.audit.Refused(c.RemoteAddr().String(), "join the cluster as a node", err)
		return err
	}

	auth.Trust(c)
	return nil
}

func (a *nodeAccess) isMember(c net.Conn) error {
	state, isTLS := auth.TLSState(c)
	if a.certificate != nil {
		if !isTLS || len(state.VerifiedChains) == 0 {
			return errors.New("no valid certificate of --tls-ca")
		}

		return nil
	}

	token := auth.FindProven(a.tokens.Get(), state)
	if !isTLS || token == nil {
		return errors.New("no valid token")
	}

	if token.Role != auth.Admin {
		return fmt.Errorf("%s has the role %s, but nodes need admin", token, token.Role)
	}

	return nil
}
