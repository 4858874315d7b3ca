//go:build servers

package deploy

import (
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/harness"
)

func TestTheWorkflowsAreValidAndRunTheScriptOfCI(t *testing.T) {
	t.Parallel()
	const workflow = ".github/workflows/test.yml"
	if !strings.Contains(readFile(t, projectRoot(t), workflow), "- run: .ci/run\n") {
		t.Errorf("%s doesn't run .ci/run", workflow)
	}

	_, err := runCommand(t, time.Minute, nil, harness.CondaProgram(t, "actionlint", "actionlint=1.7.12"), workflow, ".github/workflows/soak.yml")
	must(t, err)
}
