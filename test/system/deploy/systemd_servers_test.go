//go:build servers

package deploy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

// systemd-analyze checks each setting of the unit and rates its security.
func TestSystemdUnit(t *testing.T) {
	t.Parallel()
	harness.Install(t, "systemd")
	text, err := os.ReadFile(filepath.Join(projectRoot(t), "deploy/systemd/mqbd.service"))
	must(t, err)
	dir := t.TempDir()
	// The program must exist.
	program := filepath.Join(dir, "mqbd")
	must(t, os.WriteFile(program, []byte("#!/bin/sh\n"), 0o755))
	const installed = "ExecStart=/usr/bin/mqbd "
	if !strings.Contains(string(text), installed) {
		t.Fatalf("no %s", installed)
	}

	unit := filepath.Join(dir, "mqbd.service")
	must(t, os.WriteFile(unit, []byte(strings.Replace(string(text), installed, "ExecStart="+program+" ", 1)), 0o644))
	if _, err := runCommand(t, 30*time.Second, nil, "systemd-analyze", "verify", "--man=no", unit); err != nil {
		t.Error(err)
	}

	if _, err := runCommand(t, 30*time.Second, nil, "systemd-analyze", "security", "--offline=true", "--no-pager", "--threshold=20", unit); err != nil {
		t.Error(err)
	}
}
