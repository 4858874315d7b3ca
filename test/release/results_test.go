//go:build servers

package release

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// resultPrefix begins the changes of recorded results.
const resultPrefix = "result "

// The files of a release, and the parts of its archive.
const (
	resultsFile  = "results" + fixtureSuffix
	notRunFile   = "not-run.txt"
	routesPrefix = "routes/"
)

// Hazard: after an upgrade, a route from the manual stops at ordinary data, or writes other values.
func TestRoutesWriteWhatTheReleaseWrote(t *testing.T) { testResults(t, nil) }

// testResults tests or records the routes that need servers. Without their adapters, it takes the others.
func testResults(t *testing.T, servers adapters) {
	if *recordInto != "" {
		recordResults(t, servers)
		return
	}

	// Releases share most routes, and each runs only once.
	results := map[string]string{}
	var mu sync.Mutex
	for _, release := range releases(t) {
		recorded := readFixture(t, filepath.Join(release, resultsFile))
		t.Run(filepath.Base(release), func(t *testing.T) {
			for name, want := range recorded.below(resultsPrefix) {
				route := string(recorded[routesPrefix+name])
				if needsServers(route) != (servers != nil) {
					continue
				}

				t.Run(name, func(t *testing.T) {
					t.Parallel()
					mu.Lock()
					got, ok := results[route]
					mu.Unlock()
					if !ok {
						got = runRoute(t, route, servers)
						mu.Lock()
						results[route] = got
						mu.Unlock()
					}

					checkResult(t, release, name, got, string(want))
				})
			}
		})
	}
}

// checkResult names a difference by the digest of the new result, so an exception allows only that one.
func checkResult(t *testing.T, release, name, got, want string) {
	var changes []string
	prefix := resultPrefix + name + ": "
	if got != want {
		changes = append(changes, fmt.Sprintf("%schanged to %.4x", prefix, sha256.Sum256([]byte(got))))
		t.Logf("the release wrote\n%s\nand this build writes\n%s", want, got)
	}

	checkChanges(t, release, changes, func(change string) bool { return strings.HasPrefix(change, prefix) })
}

// recordResults keeps the recorded results of the routes that it doesn't run.
func recordResults(t *testing.T, servers adapters) {
	path, recorded := filepath.Join(*recordInto, resultsFile), fixture{}
	if _, err := os.Stat(path); err == nil {
		recorded.add(resultsPrefix, readFixture(t, path).below(resultsPrefix))
	}

	routes, notRun := findRoutes(t, *sourceDir), parseExceptions(readFile(t, filepath.Join(*recordInto, notRunFile)))
	recorded.add(routesPrefix, routes)
	t.Cleanup(func() { recorded.write(t, path) })

	var mu sync.Mutex
	for name, route := range routes {
		if notRun[name] != "" {
			delete(recorded, resultsPrefix+name)
		} else if needsServers(string(route)) == (servers != nil) {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				result := runRoute(t, string(route), servers)
				// Exit code 1 is a release that stops at the first record.
				if !strings.Contains(result, "\n== ") && result != "exit code 1\n" {
					t.Fatalf("the route wrote nothing (give it what it needs, or list it in %s): %s", notRunFile, route)
				}

				mu.Lock()
				defer mu.Unlock()
				recorded[resultsPrefix+name] = []byte(result)
			})
		}
	}
}

// Hazard: a documented route is left out in silence.
func TestEachRouteHasAResultOrAReason(t *testing.T) {
	for _, release := range releases(t) {
		recorded := readFixture(t, filepath.Join(release, resultsFile))
		var missing []string
		for name := range recorded.below(routesPrefix) {
			if recorded[resultsPrefix+name] == nil {
				missing = append(missing, name)
			}
		}

		path := filepath.Join(release, notRunFile)
		if problems := judgeChanges(missing, parseExceptions(readFile(t, path))); len(problems) > 0 {
			t.Errorf("record these routes, or list them in %s:\n%s", path, sortedLines(problems))
		}
	}
}

func sortedLines(lines []string) string {
	return strings.Join(slices.Sorted(slices.Values(lines)), "\n")
}
