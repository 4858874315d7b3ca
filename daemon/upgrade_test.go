//go:build servers

package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
)

// systemd and container runtimes start a node in /, without a home or with one that it can't write.
func TestNodeWithoutAHomeKeepsItsTokenInTheDataDirectory(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ home, variable string }{
		"service":   {"", "STATE_DIRECTORY"},
		"container": {os.DevNull, "MQBD_DATA_DIR"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			state := filepath.Join(t.TempDir(), "state")
			env := []string{"HOME=" + c.home, "XDG_CONFIG_HOME=", c.variable + "=" + state}
			token := filepath.Join(state, "mqb", "token")

			var tokens []string
			for range 2 {
				p := startNodeWith(t, "/", client.Access{TokenFile: token}, env, "--name", "n1", "--listen", "127.0.0.1:0")
				eventually(t, "a node", p.Nodes, func(v api.Nodes) bool { return len(v.Nodes) == 1 })
				content, _ := os.ReadFile(token)
				tokens = append(tokens, string(content))

				_ = p.cmd.Process.Signal(syscall.SIGTERM)
				if code := p.wait(); code != 0 || !strings.Contains(p.log.String(), token) {
					t.Fatalf("exit code %d, or the log doesn't name the token file", code)
				}
			}

			if tokens[0] != tokens[1] {
				t.Error("the restart replaced the token")
			}
		})
	}
}

func TestBackupOfANewerReleaseIsRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "backup"), []byte("mqbkv\x00\x00\x02 and anything"), 0o600); err != nil {
		t.Fatal(err)
	}

	p := launchProcess(t, dir, nil, "restore", "--data-dir", "state", "backup")
	p.waitForLine(t, "the backup backup has format version 2, but this program reads only up to version 1")
	if code := p.wait(); code != 5 {
		t.Errorf("exit code %d", code)
	}

	if _, err := os.Stat(filepath.Join(dir, "state")); err == nil {
		t.Error("it created the data directory")
	}
}
