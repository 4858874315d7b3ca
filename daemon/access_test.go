//go:build servers

package daemon

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/test/harness"
)

const testToken = "s3cret-of-the-test"

// testAuthority is a test CA and the directory of its files.
type testAuthority struct {
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *testAuthority {
	t.Helper()
	a := &testAuthority{dir: t.TempDir()}
	a.cert = &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	a.key = a.issueCertificate(t, "ca", a.cert)
	a.writeFile(t, "token", []byte(testToken+"\n"))
	return a
}

func (a *testAuthority) filePath(name string) string { return filepath.Join(a.dir, name) }

func (a *testAuthority) writeFile(t *testing.T, name string, b []byte) {
	t.Helper()
	if err := os.WriteFile(a.filePath(name), b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// issueCertificate writes a certificate to NAME.pem and its key to NAME.key.
func (a *testAuthority) issueCertificate(t *testing.T, name string, c *x509.Certificate) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	by := a.key
	if by == nil {
		by = key
	}

	der, err := x509.CreateCertificate(rand.Reader, c, a.cert, key.Public(), by)
	if err != nil {
		t.Fatal(err)
	}

	text, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}

	a.writeFile(t, name+".pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	a.writeFile(t, name+".key", pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: text}))
	return key
}

// nodeCertificate issues a certificate for a server that is also a client.
func (a *testAuthority) nodeCertificate(t *testing.T, name string, dnsNames ...string) client.Access {
	t.Helper()
	c := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: name}, DNSNames: dnsNames,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if len(dnsNames) == 0 {
		c.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)}
	}

	a.issueCertificate(t, name, c)
	return client.Access{CAFile: a.filePath("ca.pem"), CertFile: a.filePath(name + ".pem"), KeyFile: a.filePath(name + ".key")}
}

// accessFlags returns the flags of mqbd, and of its commands health and drain, for x.
func accessFlags(x client.Access) []string {
	var args []string
	for _, f := range [][2]string{{"tls-ca", x.CAFile}, {"tls-cert", x.CertFile}, {"tls-key", x.KeyFile},
		{"token-file", x.TokenFile}, {"tls-server-name", x.ServerName}} {
		if f[1] != "" {
			args = append(args, "--"+f[0], f[1])
		}
	}

	return args
}

func TestAccessSettingsThatAreRefused(t *testing.T) {
	t.Parallel()
	const anywhere = "--listen=0.0.0.0:7070"
	cert := []string{"--tls-cert=c", "--tls-key=k"}
	with := func(args ...string) []string { return append(args, cert...) }
	for name, c := range map[string]struct {
		args []string
		says string // "" if accepted
	}{
		"nothing on loopback":           {nil, ""},
		"token on loopback":             {[]string{"--token-file=t"}, ""},
		"TLS on loopback":               {cert, ""},
		"TLS and token":                 {with(anywhere, "--token-file=t"), ""},
		"TLS and CA":                    {with(anywhere, "--tls-ca=a"), ""},
		"TLS, CA and token":             {with(anywhere, "--tls-ca=a", "--token-file=t", "--tls-client-auth"), ""},
		"by name":                       {with("--listen=n1:7070", "--token-file=t"), ""},
		"all addresses":                 {with("--listen=:7070", "--token-file=t"), ""},
		"members with TLS and CA":       {with(anywhere, "--tls-ca=a", "--join=n2:7070"), ""},
		"nothing beyond loopback":       {[]string{anywhere}, "other machines can connect"},
		"token in plain text":           {[]string{anywhere, "--token-file=t"}, "other machines can connect"},
		"TLS for everybody":             {with(anywhere), "other machines can connect"},
		"certificate without key":       {[]string{"--tls-cert=c"}, "must be set together"},
		"key without certificate":       {[]string{"--tls-key=k"}, "must be set together"},
		"CA without TLS":                {[]string{"--tls-ca=a"}, "need --tls-cert"},
		"client certificates, no CA":    {with("--tls-client-auth"), "needs --tls-ca"},
		"members with TLS, without CA":  {with(anywhere, "--token-file=t", "--join=n2:7070"), "--join with TLS"},
		"a name for peers, without TLS": {[]string{"--tls-server-name=n"}, "need --tls-cert"},
	} {
		_, err := parseOptions(t, nil, "", c.args...)
		if c.says == "" && err != nil || c.says != "" && (err == nil || !strings.Contains(err.Error(), c.says)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUnusableFilesEndTheProcessAsWrongUsage(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	x := a.nodeCertificate(t, "node")
	if err := os.Chmod(a.filePath("token"), 0o644); err != nil {
		t.Fatal(err)
	}

	for name, args := range map[string][]string{
		"token for everybody": {"--token-file", a.filePath("token")},
		"no such key":         {"--tls-cert", x.CertFile, "--tls-key", a.filePath("none")},
		"CA is no PEM":        {"--tls-cert", x.CertFile, "--tls-key", x.KeyFile, "--tls-ca", a.filePath("token")},
	} {
		var out, errOut bytes.Buffer
		code := execute(append(args, "--listen", "127.0.0.1:0", "--data-dir", t.TempDir()), &out, &errOut)
		if code != 2 || strings.Contains(errOut.String(), testToken) {
			t.Errorf("%s: exit %d: %s", name, code, errOut.String())
		}
	}
}

// buildMqbctl builds the program and returns a function that runs it with an environment.
func buildMqbctl(t *testing.T) func(env []string, args ...string) (int, string) {
	t.Helper()
	dir := t.TempDir()
	harness.BuildPrograms(t, "", dir)
	bin := filepath.Join(dir, "mqbctl")

	return func(env []string, args ...string) (int, string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), bin, args...)
		cmd.Env = append(os.Environ(), env...)
		out, err := cmd.CombinedOutput()
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			t.Fatal(err)
		}

		if strings.Contains(string(out), testToken) {
			t.Errorf("%v shows the token", args)
		}

		return cmd.ProcessState.ExitCode(), string(out)
	}
}

// memberAnswers sends a status request of a raft member, and reports whether the node
// answers.
func memberAnswers(c net.Conn) bool {
	_ = c.SetDeadline(time.Now().Add(5 * time.Second))
	b := append([]byte("\x00mqb\x01c\n"), 3, 'm', 'q', 'b')
	b = binary.BigEndian.AppendUint32(b, 8+1+4)
	b = binary.BigEndian.AppendUint64(b, 1)
	b = append(b, 5) // status
	b = binary.BigEndian.AppendUint32(b, 1000)
	if _, err := c.Write(b); err != nil {
		return false
	}

	// Read up to the call's id, since a TLS alert is not an answer.
	answer := make([]byte, 4+8)
	_, err := io.ReadFull(c, answer)
	return err == nil && binary.BigEndian.Uint64(answer[4:]) == 1
}

// Hazard: raft members use no token, so any client that knows their protocol could bypass
// the authentication.
func TestThreeNodesOverTLS(t *testing.T) {
	t.Parallel()
	a, dir := newAuthority(t), t.TempDir()
	access := a.nodeCertificate(t, "node")
	access.TokenFile = a.filePath("token")
	nodes := map[string]*process{}
	for _, name := range []string{"n1", "n2", "n3"} {
		args := append(accessFlags(access), "--name", name, "--data-dir", filepath.Join(dir, name), "--listen", "127.0.0.1:0")
		if n1 := nodes["n1"]; n1 != nil {
			args = append(args, "--join", n1.addr)
		}

		nodes[name] = startNodeWith(t, dir, access, nil, args...)
	}

	one := nodes["n1"]
	silent, err := net.Dial("tcp", one.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	eventually(t, "three voters", one.Nodes, func(v api.Nodes) bool {
		n := 0
		for _, x := range v.Nodes {
			if x.Voter && x.State == api.NodeActive {
				n++
			}
		}

		return n == 3
	})

	ctl := buildMqbctl(t)
	env := []string{"MQBCTL_SERVER=https://" + nodes["n2"].addr, "MQBCTL_CA=" + access.CAFile, "MQBCTL_TOKEN_FILE=" + access.TokenFile}
	if code, out := ctl(env, "nodes"); code != 0 || !strings.Contains(out, "n3") {
		t.Errorf("exit %d: %s", code, out)
	}

	// This needs answers from other nodes.
	if code, out := ctl(env, "events"); code != 0 || strings.Contains(out, "unreachable") || strings.Contains(out, "not answer") || !strings.Contains(out, "n3") {
		t.Errorf("events: exit %d: %s", code, out)
	}

	for name, c := range map[string]struct {
		code int
		env  []string
	}{
		"no token":      {5, []string{"MQBCTL_TOKEN_FILE="}},
		"no authority":  {4, []string{"MQBCTL_CA="}},
		"in plain text": {5, []string{"MQBCTL_SERVER=http://" + one.addr}},
		"a certificate, which --tls-client-auth would want": {5, []string{"MQBCTL_TOKEN_FILE=", "MQBCTL_CERT=" + access.CertFile, "MQBCTL_KEY=" + access.KeyFile}},
	} {
		if code, out := ctl(append(env[:len(env):len(env)], c.env...), "leases"); code != c.code {
			t.Errorf("%s: exit %d: %s", name, code, out)
		}
	}

	conf, err := client.Access{CAFile: access.CAFile}.TLS()
	if err != nil {
		t.Fatal(err)
	}

	anyone := &http.Client{Transport: &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true}}
	for path, want := range map[string]int{"/metrics": 401, "/v1/nodes": 401, "/healthz": 200, "/readyz": 200} {
		resp, err := anyone.Get("https://" + one.addr + path)
		if err != nil {
			t.Fatal(err)
		}

		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: %s", path, resp.Status)
		}
	}

	stranger := newAuthority(t).nodeCertificate(t, "stranger")
	stranger.CAFile = access.CAFile // the client trusts the node, but not the other way round
	for name, c := range map[string]struct {
		as   *client.Access
		want bool
	}{
		"in plain text": {nil, false}, "without a certificate": {&client.Access{CAFile: access.CAFile}, false},
		"with a stranger's certificate": {&stranger, false}, "as a member": {&access, true},
	} {
		conn, err := net.Dial("tcp", one.addr)
		if err != nil {
			t.Fatal(err)
		}

		if c.as != nil {
			conf, err := c.as.TLS()
			if err != nil {
				t.Fatal(err)
			}

			conf.ServerName = "127.0.0.1"
			conn = tls.Client(conn, conf)
		}

		if got := memberAnswers(conn); got != c.want {
			t.Errorf("%s: answered %v", name, got)
		}

		_ = conn.Close()
	}

	var out, errOut bytes.Buffer
	for _, command := range []string{"health", "drain"} {
		if code := execute(append([]string{command, "--server", nodes["n3"].addr}, accessFlags(access)...), &out, &errOut); code != 0 {
			t.Errorf("%s: exit %d: %s", command, code, errOut.String())
		}
	}

	_ = silent.SetReadDeadline(time.Now().Add(30 * time.Second))
	if _, err := silent.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("a connection that makes no handshake stays: %v", err)
	}

	for name, p := range nodes {
		_ = p.cmd.Process.Kill()
		p.wait()
		if strings.Contains(p.log.String(), testToken) {
			t.Errorf("the log of %s shows the token", name)
		}
	}
}

// --tls-server-name is for certificates whose name differs from the address.
func TestCertificateInsteadOfToken(t *testing.T) {
	t.Parallel()
	a, dir := newAuthority(t), t.TempDir()
	access := a.nodeCertificate(t, "node", "mqbd")
	access.ServerName = "mqbd"
	p := startNodeWith(t, dir, access, nil, append(accessFlags(access), "--listen", "127.0.0.1:0")...)
	eventually(t, "ready", func(ctx context.Context) (error, error) { return p.Ready(ctx), nil }, func(err error) bool { return err == nil })
	if _, err := p.Nodes(t.Context()); err != nil {
		t.Error(err)
	}

	access.CertFile, access.KeyFile = "", ""
	nobody, err := client.New(p.addr, access)
	if err != nil {
		t.Fatal(err)
	}
	defer nobody.Close()
	var e *api.Error
	if _, err := nobody.Nodes(t.Context()); !errors.As(err, &e) || e.Code != api.CodeUnknownClient || !strings.Contains(e.Hint, "--cert") {
		t.Errorf("without a certificate: %v", err)
	}

	access.ServerName = ""
	wrong, err := client.New(p.addr, access)
	if err != nil {
		t.Fatal(err)
	}
	defer wrong.Close()
	if _, err := wrong.Nodes(t.Context()); !errors.As(err, &e) || e.Code != api.CodeUnreachable || !strings.Contains(e.Hint, "--ca") {
		t.Errorf("a certificate of another name: %v", err)
	}
}

// Hazard: without a CA, no certificate can be verified, and anybody could become a member.
func TestWithoutAnAuthorityNobodyIsAMember(t *testing.T) {
	t.Parallel()
	a, dir := newAuthority(t), t.TempDir()
	access := a.nodeCertificate(t, "node")
	alone := client.Access{CertFile: access.CertFile, KeyFile: access.KeyFile, TokenFile: a.filePath("token")}
	access.TokenFile = alone.TokenFile
	p := startNodeWith(t, dir, access, nil, append(accessFlags(alone), "--listen", "127.0.0.1:0")...)
	if _, err := p.Version(t.Context()); err != nil {
		t.Error(err)
	}

	conf, err := access.TLS()
	if err != nil {
		t.Fatal(err)
	}

	c, err := tls.Dial("tcp", p.addr, conf)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if memberAnswers(c) {
		t.Error("a member was let in")
	}
}

// Hazard: scraping metrics would need a token in the monitoring system.
func TestMetricsOnAListenerOfTheirOwn(t *testing.T) {
	t.Parallel()
	p := launchProcess(t, t.TempDir(), nil, "--listen", "127.0.0.1:0", "--metrics-listen", "127.0.0.1:0")
	_, address, _ := strings.Cut(p.waitForLine(t, "serving metrics"), "metrics_address=")
	for path, want := range map[string]int{"/metrics": 200, "/healthz": 200, "/v1/nodes": 404, "/v1/backup": 404} {
		resp, err := http.Get("http://" + address + path)
		if err != nil {
			t.Fatal(err)
		}

		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: %s", path, resp.Status)
		}
	}
}

// Hazard: a client that may only read metrics starts a node and gets all passwords.
func TestOnlyAnAdminsTokenJoins(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"all":  "token-of-the-admins\nread prometheus token-of-prometheus\n",
		"read": "token-of-prometheus\n", // an admin token only in its own file, where no role is given
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	one := launchProcess(t, dir, nil, "--name", "n1", "--data-dir", "n1", "--listen", "127.0.0.1:0", "--token-file", "all")
	_, rest, _ := strings.Cut(one.waitForLine(t, "node started"), "address=")
	address, _, _ := strings.Cut(rest, " ")
	two := launchProcess(t, dir, nil, "--name", "n2", "--data-dir", "n2", "--listen", "127.0.0.1:0", "--token-file", "read", "--join", address)
	two.waitForLine(t, "node started")
	if line := one.waitForLine(t, "audit: refused"); !strings.Contains(line, "has the role read, but nodes need admin") {
		t.Error(line)
	}
}

// The README starts three nodes at once, before the user has a token.
func TestNodesOfANewUserFindTheirToken(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	env := []string{"HOME=" + dir, "XDG_CONFIG_HOME="}
	address := fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t))
	nodes := []*process{
		launchProcess(t, dir, env, "--name", "n1", "--data-dir", "n1", "--listen", address),
		launchProcess(t, dir, env, "--name", "n2", "--data-dir", "n2", "--listen", "127.0.0.1:0", "--join", address),
		launchProcess(t, dir, env, "--name", "n3", "--data-dir", "n3", "--listen", "127.0.0.1:0", "--join", address),
	}
	for _, p := range nodes {
		p.waitForLine(t, "node started")
	}

	c, err := client.New(address, client.Access{TokenFile: filepath.Join(dir, ".config", "mqb", "token")})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	eventually(t, "three nodes", c.Nodes, func(v api.Nodes) bool { return len(v.Nodes) == 3 })
}
