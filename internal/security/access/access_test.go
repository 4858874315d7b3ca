package access_test

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/internal/security/access"
)

func rules(t *testing.T, o access.Options) *access.Rules {
	t.Helper()
	r, err := access.New(o)
	if err != nil {
		t.Fatal(err)
	}

	return r
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Hazard: a route names a file outside the roots, directly, by .. or by a symbolic
// link, or one of the node itself.
func TestFilesOutsideTheRootsAreRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	root, outside, own := filepath.Join(dir, "root"), filepath.Join(dir, "outside"), filepath.Join(dir, "root", "state")
	for _, d := range []string{root, outside, own} {
		must(t, os.Mkdir(d, 0o700))
		must(t, os.WriteFile(filepath.Join(d, "f"), []byte(d), 0o600))
	}

	must(t, os.Symlink(outside, filepath.Join(root, "link")))
	must(t, os.Symlink(filepath.Join(outside, "new"), filepath.Join(root, "dangling")))
	must(t, os.Symlink(own, filepath.Join(root, "link-to-state")))
	must(t, os.Symlink(filepath.Join(root, "f"), filepath.Join(root, "inside")))

	r := rules(t, access.Options{FileRoots: []string{root}, Private: []string{own, ""}})
	for name, want := range map[string]bool{
		"root/f": true, "root/new": true, "root/a/b/new": true, "root/inside": true, "root": true,
		"outside/f": false, "root/../outside/f": false, "root/link/f": false, "root/link/new": false, "root/dangling": false,
		"root/state/f": false, "root/link-to-state/f": false, "root/link-to-state/new": false, "rootless": false,
	} {
		path := dir + "/" + name
		if err := r.CheckFile(path); (err == nil) != want || !want && !errors.Is(err, fs.ErrPermission) {
			t.Errorf("check %s: %v", name, err)
		}

		if want || name == "root" {
			continue
		}

		if f, err := r.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600); err == nil {
			t.Errorf("%s was opened as %s", name, f.Name())
			f.Close()
		}

		if err := r.MkdirAll(path+"/d", 0o700); err == nil {
			t.Errorf("made a directory in %s", name)
		}
	}

	if _, err := os.Stat(filepath.Join(outside, "new")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a file was created outside: %v", err)
	}

	must(t, r.MkdirAll(filepath.Join(root, "a", "b"), 0o700))
	f, err := r.OpenFile(filepath.Join(root, "a", "b", "new"), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	must(t, err)
	must(t, f.Close())
	if text, err := r.ReadFile(filepath.Join(root, "inside")); err != nil || string(text) != root {
		t.Errorf("read %q: %v", text, err)
	}
}

// Hazard: a node is started in its home directory, and a route writes a command into .bashrc or .aws/config.
func TestHiddenFilesOfTheHomeDirectoryNeedARootOfTheirOwn(t *testing.T) {
	t.Parallel()
	home := filepath.Join(t.TempDir(), "home")
	must(t, os.Mkdir(home, 0o700))
	must(t, os.Symlink(".ssh", filepath.Join(home, "link")))
	must(t, os.Symlink("settings/gnupg", filepath.Join(home, ".gnupg")))

	for _, root := range []string{home, filepath.Dir(home)} {
		r := rules(t, access.Options{FileRoots: []string{root, home + "/.cache/data"}, Home: home})
		for name, want := range map[string]bool{
			"": true, "orders.csv": true, "data/.hidden": true, ".spool-1": true, ".cache/data/f": true,
			".bashrc": false, ".aws/config": false, "link/id_rsa": false, ".spool-1/../.pgpass": false, ".cache/other": false,
			".gnupg/key": false, "settings/gnupg/key": false, "settings/other": true,
		} {
			if err := r.CheckFile(home + "/" + name); (err == nil) != want || !want && !strings.Contains(err.Error(), "hidden files") {
				t.Errorf("root %s, file %q: %v", root, name, err)
			}
		}
	}
}

// Hazard: a route adds its own authority to those that the node trusts.
func TestCertificatesOfTheNodeAreOnlyUsedAsCertificates(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	authority := filepath.Join(root, "ca.pem")
	must(t, os.WriteFile(authority, []byte("ours"), 0o600))

	r := rules(t, access.Options{FileRoots: []string{root}, Certificates: []string{authority, ""}})
	_, opened := r.OpenFile(authority, os.O_RDONLY, 0) // an input may delete its file
	for use, err := range map[string]error{
		"file": r.CheckFile(authority), "input": opened, "database": r.CheckURL("sqlite://" + authority), "socket": r.CheckURL("ipc://" + authority),
	} {
		if !access.IsDenied(err) {
			t.Errorf("as a %s: %v", use, err)
		}
	}

	must(t, r.CheckCertificate(authority))
	must(t, r.CheckURL("postgres://u:p@h/d?sslrootcert="+authority))
	if text, err := r.ReadFile(authority); err != nil || string(text) != "ours" {
		t.Errorf("read %q: %v", text, err)
	}
}

// Hazard: ca_file: /dev/zero is read without end, and a pipe blocks forever.
func TestSettingsThatNeverEndAreNotRead(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(t, syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "large"), nil, 0o600))
	must(t, os.Truncate(filepath.Join(dir, "large"), 1<<40))

	var everything *access.Rules
	for _, name := range []string{"/dev/zero", filepath.Join(dir, "pipe"), filepath.Join(dir, "large"), dir} {
		if text, err := everything.ReadFile(name); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: read %d bytes: %v", name, len(text), err)
		}
	}
}

func TestVariablesThatRoutesMayRead(t *testing.T) {
	t.Parallel()
	r := rules(t, access.Options{Variables: []string{"REGION", "ROUTE_*"}})
	for name, want := range map[string]bool{"REGION": true, "ROUTE_KEY": true, "REGIONS": false, "AWS_SECRET_ACCESS_KEY": false, "": false} {
		if err := r.CheckVariable(name); (err == nil) != want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Hazard: a route connects to where the cloud hands out the machine's credentials, or
// to an internal service.
func TestAddressesThatRoutesMayConnectTo(t *testing.T) {
	t.Parallel()
	byDefault := rules(t, access.Options{})
	listed := rules(t, access.Options{Egress: []string{"db.example.com:5432", "*.kafka.internal", "10.0.0.0/8:9092", "192.0.2.7", "[2001:db8::1]:80"}})
	names := rules(t, access.Options{Egress: []string{"db.example.com"}})
	for _, c := range []struct {
		rules      *access.Rules
		host, port string
		want       bool
	}{
		{byDefault, "db.example.com", "5432", true},
		{byDefault, "127.0.0.1", "5432", true},
		{byDefault, "169.254.169.254", "80", false},
		{byDefault, "::ffff:169.254.169.254", "80", false},
		{byDefault, "fd00:ec2::254", "80", false},
		{listed, "DB.example.com.", "5432", true},
		{listed, "b1.kafka.internal", "9092", true},
		{listed, "10.1.2.3", "9092", true},
		{listed, "10.1.2.3", "22", false},
		{listed, "192.0.2.7", "22", true},
		{listed, "192.0.2.8", "22", false},
		{listed, "2001:db8::1", "80", true},
		{names, "db.example.com", "", true},
		{names, "example.com", "", false},
		{names, "127.0.0.1", "", false},
	} {
		if err := c.rules.CheckAddress(c.host, c.port); (err == nil) != c.want {
			t.Errorf("%s port %s: %v", c.host, c.port, err)
		}
	}

	for _, bad := range []string{"", "a/b", "10.0.0.0/99", "user@host", "a]"} {
		if _, err := access.New(access.Options{Egress: []string{bad}}); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// Hazard: a host is allowed by name, but resolves to a different address when it is dialed.
func TestDialLooksAtTheAddressBehindAName(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	_, port, _ := net.SplitHostPort(listener.Addr().String())

	for egress, want := range map[string]bool{"10.0.0.0/8": false, "127.0.0.0/8": true, "localhost": true, "127.0.0.1:" + port: true, "127.0.0.1:1": false} {
		d := access.Dialer{Rules: rules(t, access.Options{Egress: []string{egress}})}
		conn, err := d.DialContext(t.Context(), "tcp4", "localhost:"+port)
		if (err == nil) != want || !want && !access.IsDenied(err) {
			t.Errorf("with %s: %v", egress, err)
		}

		if err == nil {
			_ = conn.Close()
		}
	}

	socket := access.Dialer{Rules: rules(t, access.Options{FileRoots: []string{t.TempDir()}})}
	if _, err := socket.DialContext(t.Context(), "unix", "/run/postgresql/.s.PGSQL.5432"); !access.IsDenied(err) {
		t.Errorf("a socket outside: %v", err)
	}
}

// Hazard: the URL of a database names a file or an endpoint, beside its host.
func TestURLsNameFilesAndAddressesToo(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	r := rules(t, access.Options{FileRoots: []string{root}, Egress: []string{"db", "store"}})
	for rawURL, want := range map[string]bool{
		"postgres://u:p@db/shop":                                 true,
		"postgres://u:p@db/shop?sslrootcert=" + root + "/ca.pem": true,
		"postgres://u:p@other/shop":                              false,
		"postgres://u:p@db,other/shop":                           false,
		"postgres://u:p@db/shop?host=other":                      false,
		"postgres://u:p@db/shop?host=/run/postgresql":            false,
		"postgres://u:p@db/shop?sslkey=/etc/ssl/private/k":       false,
		"postgres://u:p@db/shop?%73slkey=/etc/ssl/private/k":     false,
		"postgres://u:p@db/shop?passfile=/root/.pgpass":          false,
		"postgres://u:p@db/shop?service=x":                       false,
		"mysql://u:p@db/shop?ssl-ca=/dev/zero":                   false,
		"mongodb://u:p@db/shop?tlsCAFile=/dev/zero":              false,
		"file://" + root + "/positions":                          true,
		"file:///etc/positions":                                  false,
		"sqlite:///etc/positions.db":                             false,
		"s3://bucket/prefix":                                     true,
		"s3://k:s@bucket/prefix?endpoint=http://store:9000":      true,
		"s3://k:s@bucket/prefix?endpoint=http://other:9000":      false,
		"s3://bucket/prefix?endpoint=http://store:9000":          false,
		"coordinator": true,
	} {
		err := r.CheckURL(rawURL)
		if (err == nil) != want {
			t.Errorf("%s: %v", rawURL, err)
		}

		if err != nil && strings.Contains(err.Error(), "u:p") {
			t.Errorf("the error shows the password: %v", err)
		}
	}
}

// Hazard: the rules check one file, and the driver reads another, such as the node's .pgpass.
func TestFileParametersThatDriversReadDifferentlyAreRefused(t *testing.T) {
	t.Parallel()
	r := rules(t, access.Options{FileRoots: []string{"."}})
	must(t, r.CheckURL("postgres://u:p@db/shop?sslmode=require&passfile=a%20b/c&user=u%40h"))
	must(t, r.CheckURL("postgres://u:p@db/shop?user=u@h&application_name=a b"))

	for _, query := range []string{
		"passfile= a", " passfile=a", "passfile=a#/b", "passfile=a;b", "passfile=a+b", "passfile=link/../a", "passfile=link/%2E%2E/a", "passfile=a%",
		"passfile=a&passfile=", "x@db/shop?sslkey=a", "passfile=a&x@db/shop", "tlsPrivateKeyFile=a#/b",
	} {
		if err := r.CheckURL("postgres://u?" + query); !access.IsDenied(err) || !strings.Contains(err.Error(), "ambiguous") {
			t.Errorf("%s: %v", query, err)
		}
	}
}

// Hazard: the next owner of a partition removes a spool while the old owner is creating it. The old
// owner then reports a missing file instead of the takeover.
func TestANewFileIsOpenThoughItIsRemovedAtOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "spool")
	var remover sync.WaitGroup
	t.Cleanup(remover.Wait)
	remover.Go(func() {
		for t.Context().Err() == nil {
			_ = os.Remove(path)
		}
	})

	for _, r := range []*access.Rules{nil, rules(t, access.Options{FileRoots: []string{dir}})} {
		for range 2000 {
			file, err := r.CreateFile(path, os.O_RDWR|os.O_EXCL, 0o600)
			must(t, err)
			must(t, file.Close())
			_ = os.Remove(path)
		}
	}
}
