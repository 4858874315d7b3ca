package postgres_test

import (
	"bytes"
	"crypto/tls"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/test/harness"
)

// Hazard: a route names an untrusted server that asks for a clear-text password. The
// driver sends the password from the node's environment.
func TestTheNodesOwnPasswordIsNotSentToAServerThatARouteNames(t *testing.T) {
	const secret = "hunter2-of-the-node"
	t.Setenv("PGPASSWORD", secret)
	dir := t.TempDir()

	for _, c := range []struct {
		options     access.Options
		limited     bool
		sent        bool
		user, query string
	}{
		{access.Options{}, true, false, "u", ""},
		{access.Options{}, true, false, "u:", ""},
		{access.Options{}, true, false, "u", "&password="},
		{access.Options{FileRoots: []string{dir}}, true, false, "u", "&passfile=" + dir + "/pgpass"},
		{access.Options{}, true, false, "u{", ""}, // only the driver can parse it
		{access.Options{}, true, true, "u:" + secret, ""},
		{access.Options{}, true, true, "u", "&password=a+" + secret},
		{access.Options{Variables: []string{"PGPASSWORD"}}, true, true, "u", ""},
		{access.Options{}, false, true, "u", ""}, // mqbctl copy on a user's machine
	} {
		rules, err := access.New(c.options)
		if err != nil {
			t.Fatal(err)
		}

		if !c.limited {
			rules = nil
		}

		address, answer := askForPassword(t)
		cfg, err := postgres.Parse("postgres://"+c.user+"@"+address+"/db?sslmode=disable"+c.query, postgres.Options{Access: rules, ConnectTimeout: 5 * time.Second})
		if err != nil {
			t.Fatal(err)
		}

		if _, err := cfg.Connect(t.Context()); err == nil {
			t.Error("connected to a fake server")
		}

		if got := <-answer; bytes.Contains(got, []byte(secret)) != c.sent {
			t.Errorf("%+v: the server got %q", c, got)
		}
	}
}

// Hazard: a route names the node's certificate, which is public, and the driver adds the node's key.
func TestTheNodesOwnKeyIsNotUsedForARoute(t *testing.T) {
	own := harness.NewAuthority(t).Issue(t, "client")
	t.Setenv("PGSSLKEY", own.Key)
	pair, err := tls.LoadX509KeyPair(own.Cert, own.Key)
	if err != nil {
		t.Fatal(err)
	}

	rules, err := access.New(access.Options{FileRoots: []string{"/"}})
	if err != nil {
		t.Fatal(err)
	}

	for query, isUsed := range map[string]bool{"": false, "&sslkey=" + own.Key: true} {
		address, hasCertificate := askForCertificate(t, pair)
		cfg, err := postgres.Parse("postgres://u@"+address+"/db?sslmode=require&sslcert="+own.Cert+query, postgres.Options{Access: rules})
		if err != nil {
			t.Fatal(err)
		}

		if _, err := cfg.Connect(t.Context()); err == nil {
			t.Error("connected to a fake server")
		}

		if got := <-hasCertificate; got != isUsed {
			t.Errorf("query %q: the client had a certificate: %t", query, got)
		}
	}
}

// askForCertificate runs a server that closes the connection after the TLS handshake.
func askForCertificate(t *testing.T, pair tls.Certificate) (address string, hasCertificate <-chan bool) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = listener.Close() })
	got := make(chan bool, 1)
	go func() {
		defer close(got)
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()

		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		_, _ = conn.Read(make([]byte, 8)) // SSLRequest
		_, _ = conn.Write([]byte{'S'})
		secured := tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS12})
		got <- secured.Handshake() == nil && len(secured.ConnectionState().PeerCertificates) > 0
	}()

	return listener.Addr().String(), got
}

// askForPassword runs a server that asks for the password and closes the connection.
func askForPassword(t *testing.T) (address string, answer <-chan []byte) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = listener.Close() })
	got := make(chan []byte, 1)
	go func() {
		buf := make([]byte, 4096)
		n := 0
		defer func() { got <- buf[:n] }()

		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()

		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		if _, err := conn.Read(buf); err != nil {
			return
		}

		if _, err := conn.Write([]byte{'R', 0, 0, 0, 8, 0, 0, 0, 3}); err != nil { // AuthenticationCleartextPassword
			return
		}

		n, _ = conn.Read(buf)
	}()
	return listener.Addr().String(), got
}

// Hazard: the driver reads the files that a URL names while it parses it.
func TestAFileThatNeverEndsIsNotReadForAURL(t *testing.T) {
	t.Parallel()
	_, err := postgres.Parse("postgres://u:hunter2@h/db?sslrootcert=/dev/zero&sslmode=verify-ca", postgres.Options{})
	if err == nil || !strings.Contains(err.Error(), "/dev/zero is not a regular file") || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
}

// Rules for networks accept any name in a URL, so only the dialer can refuse its address.
func TestANameOutsideOfTheAllowedNetworksIsNotDialed(t *testing.T) {
	rules, err := access.New(access.Options{Egress: []string{"192.0.2.0/24"}})
	if err != nil {
		t.Fatal(err)
	}

	cfg, err := postgres.Parse("postgres://u@localhost:1/db", postgres.Options{Access: rules})
	if err != nil {
		t.Fatal(err)
	}

	if _, err := cfg.Connect(t.Context()); !access.IsDenied(err) {
		t.Errorf("the address was dialed: %v", err)
	}
}

// Hazard: a route names an untrusted server, which gets a token with the node's key id and session token.
func TestTheNodesAWSIdentityNeedsThePermissionOfTheOperator(t *testing.T) {
	t.Parallel()
	for _, variables := range [][]string{nil, {access.AWSKey}} {
		rules, err := access.New(access.Options{Variables: variables})
		if err != nil {
			t.Fatal(err)
		}

		_, err = postgres.Parse("postgres://u@127.0.0.1/db?sslrootcert=system&rds_iam=eu-west-1", postgres.Options{Access: rules})
		if isRefused := err != nil; isRefused != (variables == nil) || isRefused && !strings.Contains(err.Error(), "AWS identity") {
			t.Errorf("with the variables %q: %v", variables, err)
		}
	}
}
