package harness

import (
	"regexp"
	"sync"
	"testing"
)

// localCases has the pattern of each running test that has called LocalCases.
var localCases sync.Map

// LocalCases lets a test of several systems stay in a file without a build tag. The pattern matches the cases
// that need no server, and without the tag servers, RunCase runs only those.
//
// It must be the first line of the test, where test/suite looks for it.
func LocalCases(t *testing.T, pattern string) {
	localCases.Store(t, regexp.MustCompile(pattern))
	t.Cleanup(func() { localCases.Delete(t) })
}

// RunCase is t.Run for a case that may need a server. See LocalCases.
func RunCase(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	if pattern, isLimited := localCases.Load(t); hasServers || !isLimited || pattern.(*regexp.Regexp).MatchString(name) {
		t.Run(name, test)
	}
}
