package main

import (
	"os/exec"
	"strings"
	"testing"
)

func TestAMachineWithoutToolsHearsOfAllAtOnce(t *testing.T) {
	check := exec.CommandContext(t.Context(), "bash", "../tools.sh", "check")
	check.Env = []string{"PATH=" + t.TempDir()}

	out, err := check.CombinedOutput()
	if err == nil {
		t.Errorf("the check has passed:\n%s", out)
	}

	for _, want := range []string{"Debian: docker run", "apt-get install", "Java 25", "Maven 3.10", " postgresql ", "micromamba: curl"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
}
