//go:build servers

package tutorial

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

var comment = regexp.MustCompile(` +#.*`)

// readmeCommands returns the lines of the README's sh blocks. test/system/deploy runs its console block, and the commands for Docker.
func readmeCommands(t *testing.T) (commands []string) {
	t.Helper()
	for _, block := range codeBlocks(readPage(t, "README.md"), "sh") {
		if strings.HasPrefix(block, "docker ") {
			continue
		}

		commands = append(commands, strings.Split(comment.ReplaceAllString(strings.TrimSpace(block), ""), "\n")...)
	}

	return commands
}

//tier:soak
func TestTheFirstCommandOfTheReadmeBuildsAndRunsTheDemo(t *testing.T) {
	commands := readmeCommands(t)
	if !strings.Contains(readPage(t, ".ci/run"), "exec "+commands[1]+" test-all\n") {
		t.Errorf("the second command is %q, which CI doesn't run", commands[1])
	}

	demo := exec.CommandContext(t.Context(), "bash", "-c", commands[0])
	demo.Dir = root
	out, err := demo.CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?s)[Kk]ill.*refused.*1,200,000 records, 0 lost, 0 doubled`).Match(out) {
		t.Errorf("%s: %v\n%s", commands[0], err, out)
	}
}
