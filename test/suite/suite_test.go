package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const header = "package p\nimport \"testing\"\n"

// enterModule changes into a new module with these files.
func enterModule(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())

	files["go.mod"] = "module example.com/m\ngo 1.26\n"
	for path, text := range files {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}

		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func runStage(t *testing.T, stage string) (string, error) {
	t.Helper()
	jobs, err := planJobs(t.Context(), []string{stage}, regexp.MustCompile(""), false)
	if err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	results := &report{out: &out}
	runSideBySide(t.Context(), jobs, func(next job) { results.add(next.run(t.Context(), "")) })
	err = results.finish()

	return out.String(), err
}

func TestEachTestBelongsToOneStage(t *testing.T) {
	enterModule(t, map[string]string{
		"a_test.go":         header + "func TestFile() {}\nfunc TestMixed() {\n\tharness.LocalCases()\n}\n",
		"b_test.go":         "//go:build servers\n\n" + header + "func TestServer() {}",
		"c_test.go":         "//go:build servers && soak\n\n" + header + "func TestLong() {}",
		"cluster/a_test.go": header + "func TestMain() {}\nfunc TestGoroutines() {}",
	})

	for isAll, want := range map[bool]string{
		false: "[{plain . false [TestFile TestMixed]} {servers . false [TestServer]} {plain cluster false [TestGoroutines]}]",
		true:  "[{plain . false [TestFile]} {servers . false [TestMixed TestServer]} {race cluster true [TestGoroutines]}]",
	} {
		jobs, err := planJobs(t.Context(), []string{"plain", "race", "servers"}, regexp.MustCompile(""), isAll)
		if err != nil || fmt.Sprint(jobs) != want {
			t.Errorf("all = %v: got %v, want %s: %v", isAll, jobs, want, err)
		}
	}
}

func TestWhatDoesNotPassFailsTheSuiteWithItsReason(t *testing.T) {
	for _, body := range []string{`t.Error("reason")`, `t.Skip("reason")`, `go panic("reason"); select {}`, `reason()`} {
		enterModule(t, map[string]string{"a_test.go": "//go:build servers\n\n" + header + "func TestIt(t *testing.T) { " + body + " }\n"})

		if out, err := runStage(t, "servers"); err == nil || !strings.Contains(out, "reason") {
			t.Errorf("%s: %v\n%s", body, err, out)
		}
	}
}
