package deploy

import (
	"regexp"
	"testing"
)

// go install PACKAGE@VERSION refuses a module with these directives.
func TestModuleAllowsGoInstall(t *testing.T) {
	t.Parallel()
	if found := regexp.MustCompile(`(?m)^(replace|exclude)\b.*`).FindString(readFile(t, projectRoot(t), "go.mod")); found != "" {
		t.Errorf("go.mod has %q", found)
	}
}
