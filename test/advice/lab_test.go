//go:build servers

package advice

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// patience is how long a trial waits for anything.
const patience = 2 * time.Minute

// lab is an operator's shell, in an empty directory.
type lab struct {
	*fleet.Fleet
	t *testing.T
	// words replaces the placeholders of commands. FILE is the file of the route.
	words map[string]string
}

// newLab returns a lab for mqbctl run, copy and sync.
func newLab(t *testing.T) *lab {
	t.Helper()
	nodes := fleettest.New(t, "")
	nodes.TTL = 20 * time.Second // no trial is about failover
	return &lab{Fleet: nodes, t: t, words: map[string]string{"FILE": "routes.yaml"}}
}

// newCluster returns a lab with the node n1.
func newCluster(t *testing.T) *lab {
	t.Helper()
	l := newLab(t)
	fleettest.Start(t, l.Fleet, "n1")
	return l
}

func remedyFiles(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("../../internal/failure/remedy/*.go")
	fleettest.Must(t, err)
	return files
}

// try runs a line of the shell, with answer as its input. It returns all that it prints.
func (l *lab) try(line, answer string) (string, error) {
	cmd := exec.CommandContext(l.t.Context(), "bash", "-c", line)
	cmd.Dir, cmd.Stdin = l.Dir, strings.NewReader(answer)
	cmd.Env = append(os.Environ(), "PATH="+l.Bin+":"+os.Getenv("PATH"), "MQBCTL_SERVER="+l.server())
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// server returns the address of the node. Without one, it is a port of the test that nobody listens on.
func (l *lab) server() string {
	if _, err := os.Stat(l.LogPath("n1")); err == nil {
		return l.Addr("n1")
	}

	return "127.0.0.1:" + strconv.Itoa(harness.FreePort(l.t))
}

// must runs a line that has to succeed.
func (l *lab) must(line string) string {
	l.t.Helper()
	out, err := l.try(line, "")
	if err != nil {
		l.t.Fatalf("%s: %v\n%s", line, err, out)
	}

	return out
}

// fails runs a line that has to fail.
func (l *lab) fails(line string) string {
	l.t.Helper()
	out, err := l.try(line, "")
	if err == nil {
		l.t.Fatalf("%s succeeds:\n%s", line, out)
	}

	return out
}

// writeRoute writes the route r into routes.yaml. Each of keys is a line of it, such as "input: {…}".
func (l *lab) writeRoute(keys ...string) {
	l.t.Helper()
	fleettest.Write(l.t, l.Dir, "routes.yaml", "routes:\n  r:\n    "+strings.Join(keys, "\n    ")+"\n")
}

// apply writes the route r, and applies it.
func (l *lab) apply(keys ...string) {
	l.t.Helper()
	l.writeRoute(keys...)
	l.must("mqbctl apply routes.yaml")
}

// awaitAdvice waits until the route r has trouble whose next step has these words, and returns that step.
func (l *lab) awaitAdvice(words string) (next string) {
	l.t.Helper()
	harness.Eventually(l.t, patience, func() error {
		out, _ := l.Get(l.t.Context(), "/v1/routes")
		var answer struct {
			Routes []struct{ Trouble struct{ Next string } }
		}
		if err := json.Unmarshal(out, &answer); err != nil || len(answer.Routes) == 0 {
			return fmt.Errorf("no routes in %s", out)
		}

		if next = answer.Routes[0].Trouble.Next; !strings.Contains(next, words) {
			return fmt.Errorf("the next step lacks %q: %s", words, out)
		}

		return nil
	})
	return next
}

// follow runs the commands of the advice as they stand. It first answers no, and checks the cost that a question shows.
func (l *lab) follow(a advice) {
	l.t.Helper()
	if len(a.commands) == 0 {
		l.t.Fatalf("no command in: %s", a.text)
	}

	for _, command := range a.commands {
		line := l.fillIn(command)
		out, err := l.try(line, "no\n")
		if question, _, asks := strings.Cut(out, "[y/N]"); asks {
			if shown, stated := statedCost(question), statedCost(a.text); !shown.agreesWith(stated) {
				l.t.Errorf("%s shows the cost %+v, and the advice %+v:\n%s", line, shown, stated, question)
			}

			out, err = l.try(line, "yes\n")
		}

		if err != nil {
			l.t.Fatalf("%s: %v\n%s", line, err, out)
		}

		l.t.Logf("$ %s\n%s", line, out)
	}
}

func (l *lab) fillIn(command string) string {
	words := strings.Split(command, " ")
	for i, word := range words {
		if value, ok := l.words[word]; ok {
			words[i] = "'" + value + "'"
		}
	}

	return strings.Join(words, " ")
}

// awaitRecords waits until read returns each of the records, and returns all that it has then.
func awaitRecords[T comparable](t *testing.T, read func() []T, records ...T) (got []T) {
	t.Helper()
	harness.Eventually(t, patience, func() error {
		got = read()
		for _, record := range records {
			if !slices.Contains(got, record) {
				return fmt.Errorf("%v is not among the %d records of the output", record, len(got))
			}
		}

		return nil
	})
	return got
}

// numbers returns first, first+1, …, last.
func numbers(first, last int) (list []int) {
	for number := first; number <= last; number++ {
		list = append(list, number)
	}

	return list
}
