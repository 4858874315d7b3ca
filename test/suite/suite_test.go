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
	*eventsDir = ""

	files["go.mod"] = "module example.com/m\ngo 1.27\n"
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
	err = runJobs(t.Context(), jobs, &out)

	return fmt.Sprint(&out, err), err
}

func TestEachTestBelongsToOneStage(t *testing.T) {
	enterModule(t, map[string]string{
		"a_test.go":         header + "func TestFile() {}\nfunc TestMixed() {\n\tharness.LocalCases()\n}\n",
		"b_test.go":         "//go:build servers\n\n" + header + "func TestServer() {}\n//tier:soak\nfunc TestLarge() {}\n//tier:soak old\nfunc TestVersions() {}",
		"c_test.go":         "//go:build servers && soak\n\n" + header + "func TestLong() {}",
		"cluster/a_test.go": header + "func TestMain() {}\nfunc TestGoroutines() {}\n//tier:all\nfunc TestSlow() {}",
	})

	for isAll, want := range map[bool]string{
		false: "plain . false [TestFile TestMixed]; servers . false [TestServer TestVersions]; soak . false [TestLarge TestVersions/old]; " +
			"plain cluster false [TestGoroutines]; servers cluster false [TestSlow]; ",
		true: "plain . false [TestFile]; servers . false [TestMixed TestServer TestVersions]; soak . false [TestLarge TestVersions/old]; " +
			"race cluster true [TestGoroutines TestSlow]; ",
	} {
		jobs, err := planJobs(t.Context(), []string{"plain", "race", "servers", "soak"}, regexp.MustCompile(""), isAll)
		got := ""
		for _, next := range jobs {
			got += fmt.Sprintf("%s %s %v %v; ", next.stage, next.dir, next.race, next.tests)
		}

		if err != nil || got != want {
			t.Errorf("all = %v: got %s, want %s: %v", isAll, got, want, err)
		}
	}
}

const threeCases = `func TestIt(t *testing.T) { for _, name := range []string{"a", "ab", "c"} { t.Run(name, func(*testing.T) {}) } }`

//tier:all
func TestEachCaseRunsInOneTier(t *testing.T) {
	for _, c := range []struct{ pattern, stage, want string }{
		{"a", "plain", "3 passed, 0 failed"},
		{"a", "soak", "2 passed, 0 failed"},
		{"a.*|c", "plain", "no test matches TestIt/.*"},
		{"renamed", "soak", "no test matches TestIt/renamed"},
	} {
		enterModule(t, map[string]string{"a_test.go": header + "//tier:soak " + c.pattern + "\n" + threeCases})

		if out, _ := runStage(t, c.stage); !strings.Contains(out, c.want) {
			t.Errorf("%+v: got\n%s", c, out)
		}
	}
}

func TestADirectiveWithoutEffectIsRefused(t *testing.T) {
	for _, line := range []string{"//tier:sock", "// tier:soak", "//tier:soak\n", "//tier:all a", "//tier:soak (a/b)"} {
		enterModule(t, map[string]string{"a_test.go": header + line + "\n" + threeCases})

		if _, _, err := readTests("."); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}

//tier:all
func TestAKeptBinaryFollowsItsOwnSource(t *testing.T) {
	enterModule(t, map[string]string{"a/p/a_test.go": header + threeCases, "b/p/a_test.go": header + threeCases})
	if out, err := runStage(t, "plain"); err != nil {
		t.Fatal(out)
	}

	if err := os.WriteFile("b/p/a_test.go", []byte(header+"func TestIt(t *testing.T) { t.Fail() }"), 0o644); err != nil {
		t.Fatal(err)
	}

	if out, _ := runStage(t, "plain"); !strings.Contains(out, "4 passed, 1 failed") {
		t.Error(out)
	}
}

func TestThePartsHaveEachJobOnce(t *testing.T) {
	got := ""
	for _, part := range []string{"1/2", "2/2", "3/2"} {
		jobs, err := takePart([]job{{dir: "a"}, {dir: "b"}, {dir: "c"}}, part)
		for _, next := range jobs {
			got += next.dir
		}

		got += fmt.Sprintf(" %v, ", err == nil)
	}

	if got != "ac true, b true,  false, " {
		t.Error(got)
	}
}

func TestTheMostExpensiveTestsCountTheirParallelCases(t *testing.T) {
	var sums costs
	for i := range 20 {
		sums.add("p", event{Test: fmt.Sprint("TestSerial", i), Elapsed: float64(i)})
		sums.add("p", event{Test: fmt.Sprint("TestSerial", i, "/only"), Elapsed: float64(i)})
		sums.add("p", event{Test: fmt.Sprint("TestParallel/", i), Elapsed: 1})
	}

	var out strings.Builder
	sums.print(&out)
	if !regexp.MustCompile(`:\n +20 s  p: TestParallel\n(.*\n){8} +11 s  p: TestSerial11\n$`).MatchString(out.String()) {
		t.Error(&out)
	}
}

//tier:all
func TestWhatDoesNotPassFailsTheSuiteWithItsReason(t *testing.T) {
	for _, body := range []string{`t.Error("reason")`, `t.Skip("reason")`, `go panic("reason"); select {}`, `reason()`} {
		enterModule(t, map[string]string{"a_test.go": "//go:build servers\n\n" + header + "func TestIt(t *testing.T) { " + body + " }\n"})

		if out, err := runStage(t, "servers"); err == nil || !strings.Contains(out, "reason") {
			t.Errorf("%s: %v\n%s", body, err, out)
		}
	}
}
