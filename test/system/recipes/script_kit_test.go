//go:build servers

package recipes

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// block returns the first block of a page in a language.
func (r *recipe) block(name, language string) string {
	r.t.Helper()
	page, err := os.ReadFile(filepath.Join(pagesDir, name+".md"))
	fleettest.Must(r.t, err)

	return regexp.MustCompile("(?ms)^```" + language + "\n(.*?)^```$").FindStringSubmatch(string(page))[1]
}

// saveScript saves the script of a page beside the route.
func (r *recipe) saveScript(name, file string) {
	r.t.Helper()
	fleettest.Write(r.t, r.dir, file, r.block(name, "python"))
}

// feeder returns a function that appends the next records to a file, and the number of the last one.
func (r *recipe) feeder(file string, last int, record func(number int) string) (feed func(count int), sent *int) {
	return func(count int) {
		var lines strings.Builder
		for range count {
			last++
			lines.WriteString(record(last) + "\n")
		}

		appendToLog(r.t, filepath.Join(r.dir, file), lines.String())
	}, &last
}
