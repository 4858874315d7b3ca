//go:build servers

package daemon

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
)

func runCertificates(args ...string) (code int, output string) {
	var out bytes.Buffer
	code = execute(append([]string{"certificates"}, args...), &out, &out)

	return code, out.String()
}

func TestCertificatesLetNodesFormACluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	files := filepath.Join(dir, "tls")
	if code, out := runCertificates(files); code != 0 {
		t.Fatal(out)
	}

	access := client.Access{CAFile: filepath.Join(files, authorityFile), CertFile: filepath.Join(files, certFile), KeyFile: filepath.Join(files, keyFile)}
	if info, err := os.Stat(access.KeyFile); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key is not private: %v %v", info, err)
	}

	env := []string{"MQBD_TLS_CA=" + access.CAFile, "MQBD_TLS_CERT=" + access.CertFile, "MQBD_TLS_KEY=" + access.KeyFile, "MQBD_TLS_SERVER_NAME=" + sharedName}
	one := startNodeWith(t, dir, access, env, "--name", "n1", "--data-dir", "n1", "--listen", "127.0.0.1:0")
	startNodeWith(t, dir, access, env, "--name", "n2", "--data-dir", "n2", "--listen", "127.0.0.1:0", "--join", one.addr)
	eventually(t, "two active nodes", func(ctx context.Context) (api.Nodes, error) { return one.Nodes(ctx) }, func(v api.Nodes) bool {
		return len(v.Nodes) == 2 && v.Nodes[0].State == api.NodeActive && v.Nodes[1].State == api.NodeActive
	})
}

// Compose runs the command at each start, while nodes use the files.
func TestCertificatesAreNeverReplaced(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	expect := func(wantCode int, text string, args ...string) {
		t.Helper()
		if code, out := runCertificates(append(args, dir)...); code != wantCode || !strings.Contains(out, text) {
			t.Fatalf("%v: exit %d: %s", args, code, out)
		}
	}

	expect(0, "created", "--host", "n1.example.com,10.0.0.1")
	key, err := os.ReadFile(filepath.Join(dir, keyFile))
	if err != nil {
		t.Fatal(err)
	}

	expect(0, "kept", "--host", "n1.example.com,10.0.0.1,localhost")
	expect(1, "is not valid for n2.example.com", "--host", "n2.example.com")
	if err := os.Remove(filepath.Join(dir, certFile)); err != nil {
		t.Fatal(err)
	}

	expect(1, "has ca.pem and node.key, but not node.pem")
	if now, err := os.ReadFile(filepath.Join(dir, keyFile)); err != nil || !bytes.Equal(now, key) {
		t.Errorf("the key has changed: %v", err)
	}
}
