//go:build servers

// Package deploy tests a release and the files in /deploy. The image, the compose files and the
// pods of the chart run in a container engine, and the .deb runs under a systemd of its own. The
// module schema checks the files against the schemas of compose and Kubernetes.
package deploy

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// projectRoot returns the root directory of the repository.
func projectRoot(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../../..")
	must(t, err)
	return dir
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runCommand runs a program in the root directory with additional environment variables, and
// returns its standard output.
func runCommand(t *testing.T, within time.Duration, env []string, name string, args ...string) (string, error) {
	t.Helper()
	// Don't use t.Context, which is canceled before cleanups run.
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = projectRoot(t)
	cmd.Env = append(os.Environ(), env...)
	cmd.WaitDelay = time.Second
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		return out.String(), fmt.Errorf("%s %s: %w\n%s%s", filepath.Base(name), strings.Join(args, " "), err, lastBytes(out.String()), lastBytes(errOut.String()))
	}

	return out.String(), nil
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)

	return string(text)
}

// writeFile also creates the directory of the file.
func writeFile(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(text), 0o644))
}

func lastBytes(s string) string { return s[max(0, len(s)-4096):] }
