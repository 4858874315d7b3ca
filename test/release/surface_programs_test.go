//go:build servers

package release

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

var (
	commandGroup = regexp.MustCompile(`(?m)^(\w[\w ]* Commands):$`)
	helpCommand  = regexp.MustCompile(`(?m)^  ([a-z][\w-]*) `)
	helpFlag     = regexp.MustCompile(`(?m)^  (?:-(\w), |    )--([\w-]+)( \S+)?(.*(?:\n {8,}.*)*)`)
	// helpDefault matches what pflag appends. Help texts describe other defaults with a colon or in words.
	helpDefault = regexp.MustCompile(`\(default ("[^"]*"|\S+)\)$`)
)

// addCommands reads the commands and flags from the help of the programs.
func (s surface) addCommands(t *testing.T) {
	dir := t.TempDir()
	host, _ := os.Hostname()
	const markHidden = `MarkHidden\("([\w-]+)"\)`
	hiddenFlags := slices.Concat(findInSource(t, markHidden, "cmd/*"), findInSource(t, markHidden, "cmd/*/internal/*"), findInSource(t, markHidden, "daemon"))

	var visit func(words []string)
	visit = func(words []string) {
		command := strings.Join(words, " ")
		run := func(args ...string) outcome {
			return runProgram(t, dir, nil, words[0], append(strings.Fields(command)[1:], args...)...)
		}

		help := run("--help").stdout
		s["command "+command] = ""
		for alias := range strings.FieldsSeq(strings.ReplaceAll(helpSection(help, "Aliases"), ",", " ")) {
			s["command "+command+" alias "+alias] = ""
		}

		for _, match := range helpFlag.FindAllStringSubmatch(helpSection(help, "Flags")+helpSection(help, "Global Flags"), -1) {
			name := "flag " + command + " --" + match[2]
			s[name] = "switch"
			if match[3] != "" {
				s[name] = "value"
			}

			if value := helpDefault.FindStringSubmatch(match[4]); value != nil && match[2] == "name" && value[1] == strconv.Quote(host) {
				s[name] += ", default the name of the host"
			} else if value != nil {
				s[name] += ", default " + value[1]
			}

			if match[1] != "" {
				s[name+" short"] = "-" + match[1]
			}
		}

		for _, name := range hiddenFlags {
			if run("--"+name+"=1", "--help").code == 0 {
				s["flag "+command+" --"+name+" accepted"] = ""
			}
		}

		for _, title := range commandGroup.FindAllStringSubmatch(help, -1) {
			for _, match := range helpCommand.FindAllStringSubmatch(helpSection(help, title[1]), -1) {
				visit(append(strings.Fields(command), match[1]))
			}
		}
	}

	visit([]string{"mqbd"})
	visit([]string{"mqbctl"})
}

func helpSection(help, title string) string {
	_, rest, _ := strings.Cut(help, "\n"+title+":\n")
	section, _, _ := strings.Cut(rest, "\n\n")
	return section + "\n"
}

// addNodeSettings finds the flags of mqbd that are also keys of its file, and variables. The unknown
// key keeps the node from starting. A variable is named in the error only if its value has a type,
// but one rule derives the names of all.
func (s surface) addNodeSettings(t *testing.T) {
	dir := t.TempDir()
	var names []string
	file, env := "no-such-key: 1\n", []string(nil)
	for _, match := range helpFlag.FindAllStringSubmatch(runProgram(t, dir, nil, "mqbd", "--help").stdout, -1) {
		if match[2] == "version" {
			continue
		}

		names = append(names, match[2])
		file += match[2] + ":\n"
		env = append(env, "MQBD_"+strings.ToUpper(strings.ReplaceAll(match[2], "-", "_"))+`="`)
	}

	env = append(env, "MQBD_CONFIG="+fleettest.Write(t, dir, "node.yaml", file))
	problems := runProgram(t, dir, env, "mqbd").stderr
	if !strings.Contains(problems, `unknown key "no-such-key"`) {
		t.Fatalf("mqbd did not read the file in MQBD_CONFIG: %s", problems)
	}

	for _, name := range names {
		if !strings.Contains(problems, fmt.Sprintf("unknown key %q", name)) {
			s["node key "+name] = ""
		}
	}

	for _, name := range regexp.MustCompile(`MQBD_\w+`).FindAllString(problems, -1) {
		s["variable "+name] = ""
	}
}

const copyRoute = `routes:
  r:
    exit_on_empty: true
    input: {file: {path: in.csv, format: csv}}
    output: {file: {path: out, format: raw, name_by: source_position}}
`

func (s surface) addExitCodes(t *testing.T) {
	dir := t.TempDir()
	fleettest.CSV(t, dir, "in.csv", 1, 3)
	fleettest.Write(t, dir, "route.yaml", copyRoute)
	fleettest.Write(t, dir, "invalid.yaml", "routes: {r: {inptu: {}}}")
	fleettest.Write(t, dir, "bad.csv", "a,b\n\"1")
	noNode := fmt.Sprintf("127.0.0.1:%d", harness.FreePort(t))

	for situation, command := range map[string]string{
		"success":               "mqbctl validate route.yaml",
		"a bad record":          "mqbctl copy bad.csv out.jsonl",
		"an unknown flag":       "mqbctl routes --no-such-flag",
		"an invalid file":       "mqbctl validate invalid.yaml",
		"no node":               "mqbctl routes --server " + noNode,
		"an unknown mqbd flag":  "mqbd --no-such-flag",
		"an unhealthy node":     "mqbd health --server " + noNode,
		"an invalid mqbd value": "mqbd --voters 2",
	} {
		words := strings.Fields(command)
		s["exit code after "+situation] = strconv.Itoa(runProgram(t, dir, nil, words[0], words[1:]...).code)
	}

	overridden := runProgram(t, dir, []string{"MQB__R__BATCH_SIZE=many"}, "mqbctl", "validate", "route.yaml")
	s["exit code after an invalid MQB__ variable"] = strconv.Itoa(overridden.code)
}

// addRunningNode asks a node which HTTP routes it has, and which role each needs. It also records
// what kind of document the routes and the commands answer with; addSource has all their fields.
func (s surface) addRunningNode(t *testing.T) {
	adminToken, readToken := strings.Repeat("a1", 32), strings.Repeat("b2", 32)
	f := fleettest.New(t, fleettest.Hooks)
	tokens := fleettest.Write(t, f.Dir, "tokens", adminToken+"\nread reader "+readToken+"\n")
	must(t, os.Chmod(tokens, 0o600))
	input := fleettest.CSV(t, f.Dir, "in.csv", 1, 3)
	fleettest.Write(t, f.Dir, "route.yaml", strings.NewReplacer("in.csv", input, "path: out", "path: "+f.Dir+"/out").Replace(copyRoute))

	f.Args = []string{"--token-file", tokens}
	must(t, f.Start("n1"))
	ctl := func(command string) outcome {
		env := []string{"MQBCTL_SERVER=" + f.Addr("n1"), "MQBCTL_TOKEN_FILE=" + tokens}
		return runProgram(t, f.Dir, env, "mqbctl", strings.Fields(command+" -o json")...)
	}

	for _, step := range [][2]string{{"apply -f route.yaml", `"r"`}, {"leases", `"done"`}} {
		harness.Eventually(t, deadline, func() error {
			if got := ctl(step[0]); got.code != 0 || !strings.Contains(got.stdout, step[1]) {
				return fmt.Errorf("mqbctl %s: %+v", step[0], got)
			}

			return nil
		})
	}

	// A reader is refused what would change the node, and is told which role it lacks.
	for _, pattern := range findInSource(t, `"([A-Z]+ /[^"]*)"`, "cluster/api") {
		method, path, _ := strings.Cut(strings.NewReplacer("{route}", "r", "{node}", "n1").Replace(pattern), " ")
		url := "http://" + f.Addr("n1") + path
		status, body := request(t, method, url, readToken)
		if _, role, ok := strings.Cut(body, "but this needs "); ok {
			s["http "+pattern] = regexp.MustCompile(`\w+`).FindString(role)
		} else if status == http.StatusOK {
			s["http "+pattern] = "read"
			s.addTopFields("http "+pattern, body)
		}

		if status, _ := request(t, method, url, ""); status == http.StatusOK {
			s["http "+pattern] = "anyone"
		}
	}

	for _, command := range []string{
		"version", "validate route.yaml", "explain route.yaml", "apply -f route.yaml", "routes", "leases", "nodes", "doctor",
		"checkpoint show r", "pause r", "resume r", "delete r", "copy in.csv copy.jsonl",
	} {
		s.addTopFields("output of mqbctl "+command, ctl(command).stdout)
	}
}

func (s surface) addTopFields(subject, document string) {
	var fields map[string]any
	_ = json.Unmarshal([]byte(document), &fields) // other documents have no fields
	for name := range fields {
		if *recordInto == "" || !s.mayOmit(name) { // the next run may lack such a field
			s[subject+" has "+name] = ""
		}
	}
}

// mayOmit reports whether addSource has found an optional top field of this name.
func (s surface) mayOmit(name string) bool {
	for fact := range s {
		if strings.Contains(fact, " ."+name+" is ") && strings.Contains(fact, " omit") {
			return true
		}
	}

	return false
}

func request(t *testing.T, method, url, token string) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	must(t, err)
	req.Close = true
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}

	response, err := http.DefaultClient.Do(req)
	must(t, err)
	defer response.Body.Close()

	data, err := io.ReadAll(response.Body)
	must(t, err)
	return response.StatusCode, string(data)
}
