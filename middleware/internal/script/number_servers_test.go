//go:build servers

package script

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// Python generates the calculations and their results. Each is tried with literals, and with fields of a record.
func TestGeneratedArithmeticAgreesWithPython(t *testing.T) {
	t.Parallel()
	python := exec.CommandContext(t.Context(), "python3", "testdata/arithmetic.py", "6000")
	python.Stderr = os.Stderr
	output, err := python.Output()
	lines := strings.Split(strings.TrimSpace(string(output)), "\n")
	if err != nil || len(lines) != 6000 {
		t.Fatalf("Python gave %d lines: %v", len(lines), err)
	}

	failures := 0
	for _, line := range lines {
		parts := strings.Split(line, "\t")
		record, want := parts[2], parts[3]
		for _, expression := range parts[:2] {
			got := payloads(body("msg.payload = "+expression+"\nreturn msg"), record)
			if strings.HasSuffix(got, "by zero") {
				got = "zero"
			}

			if got != want {
				t.Errorf("%s with %s\n got %s\nwant %s", expression, record, got, want)
				if failures++; failures == 10 {
					t.FailNow()
				}
			}
		}
	}
}
