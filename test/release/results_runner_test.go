//go:build servers

package release

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// endpoint is a part of a route that has an address.
type endpoint struct {
	kind    string
	keys    object
	isInput bool
	// name is unique among all endpoints, for topics and the like. The result doesn't show it.
	name string
}

func (e endpoint) text(key string) string {
	text, _ := e.keys[key].(string)
	return text
}

func (e endpoint) isSet(key string) bool { return e.keys[key] != nil }

// adapters point each type of endpoint at a server of the test. They fill an input, and say how to read an output.
type adapters map[string]func(*trial, endpoint)

// trial is one run of a route.
type trial struct {
	t   *testing.T
	dir string
	// route is the text before any change, and routes what will run.
	route    string
	routes   object
	adapters adapters
	stdin    []byte

	// betweenRuns fills an input that reads only what is added after its first run.
	betweenRuns func()
	// whileRunning fills an input that has no end. The route is stopped when it returns.
	whileRunning func()
	outputs      []output
}

type output struct {
	title string
	read  func() string
}

func (r *trial) addOutput(title string, read func() string) {
	r.outputs = append(r.outputs, output{title, read})
}

var (
	endpointCount atomic.Int64
	// addressless types have no address of their own.
	addressless  = []string{"fanout", "switch", "request", "response", "reader", "sequence", "static", "null"}
	addressKey   = regexp.MustCompile(`"(?:\w*url|\w*store|get)":"([^"]*)"`)
	localAddress = regexp.MustCompile(`^(output$|sqlite://|(\w+://)?([^/]*@)?127\.0\.0\.1:|s3://.*endpoint=http%3A%2F%2F127\.0\.0\.1%3A)`)
	variableName = regexp.MustCompile(`\$\{(?:secret:env:)?([A-Z0-9_]+)`)
	serverURL    = regexp.MustCompile(`(postgres|mysql|s3)://|DATABASE_URL`)
)

func needsAdapter(key string) bool {
	return slices.Contains(builtin.Registry().EndpointNames(), key) && !slices.Contains(addressless, key)
}

func needsServers(route string) bool {
	return serverURL.MatchString(route) || slices.ContainsFunc(builtin.Registry().EndpointNames(), func(kind string) bool {
		return strings.Contains(route, `"`+kind+`":{`) && needsAdapter(kind) && localAdapters[kind] == nil
	})
}

// runRoute runs a route on the records, and returns its exit code and its outputs.
func runRoute(t *testing.T, route string, servers adapters) string {
	var config object
	must(t, json.Unmarshal([]byte(route), &config))
	r := &trial{t: t, dir: t.TempDir(), route: route, routes: config["routes"].(object), adapters: maps.Clone(localAdapters)}
	maps.Copy(r.adapters, servers)
	must(t, os.Mkdir(filepath.Join(r.dir, "out"), 0o700))
	r.adapt(config, false)

	text := string(toJSON(t, config))
	for _, match := range addressKey.FindAllStringSubmatch(text, -1) {
		if !localAddress.MatchString(match[1]) {
			t.Fatalf("%s is not an address of this test (add an adapter, or list the route in %s)", match[0], notRunFile)
		}
	}

	fleettest.Write(t, r.dir, "route.yaml", text)
	if r.betweenRuns != nil {
		r.run()
		r.betweenRuns()
	}

	return maskResult(fmt.Sprintf("exit code %d\n%s", r.run(), strings.ReplaceAll(r.readOutputs(), r.dir, "DIR")))
}

// adapt calls the adapters of all endpoints below a node.
func (r *trial) adapt(node any, isInput bool) {
	items, _ := node.([]any)
	for _, item := range items {
		r.adapt(item, isInput)
	}

	parent, _ := node.(object)
	for _, key := range slices.Sorted(maps.Keys(parent)) {
		keys, isMapping := parent[key].(object)
		if !isMapping {
			keys = parent // of a setting such as checkpoint_store
		}

		switch {
		case isMapping && keys["input"] != nil && keys["output"] != nil: // a route may be named like a type
			r.adapt(keys, false)
		case r.adapters[key] != nil:
			r.adapters[key](r, endpoint{key, keys, isInput, fmt.Sprintf("unique%04d", endpointCount.Add(1))})
		case isMapping && needsAdapter(key):
			r.t.Fatalf("%s has no adapter (add one, or list the route in %s)", key, notRunFile)
		default:
			r.adapt(parent[key], key == "input" || key == "reader" || isInput && key != "steps" && key != "middlewares")
		}
	}
}

// run runs mqbctl to its end, and returns the exit code.
func (r *trial) run() int {
	path := programPath(r.t, "mqbctl")
	ctx, cancel := context.WithTimeout(r.t.Context(), deadline)
	var log bytes.Buffer
	cmd := exec.CommandContext(ctx, path, "run", "route.yaml", fmt.Sprint("--follow=", r.whileRunning != nil))
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = r.dir, bytes.NewReader(r.stdin), &log, &log
	cmd.Env = []string{"HOME=" + r.dir, "TZ=UTC", "AWS_EC2_METADATA_DISABLED=true"}
	for _, match := range variableName.FindAllStringSubmatch(r.route, -1) {
		cmd.Env = append(cmd.Env, match[1]+"="+anySecret)
	}

	defer func() {
		cancel()
		_ = cmd.Wait() // in case whileRunning has failed
		r.t.Logf("%s\n%s", r.route, &log)
	}()
	must(r.t, cmd.Start())

	if r.whileRunning != nil {
		r.whileRunning()
		must(r.t, cmd.Process.Signal(syscall.SIGTERM))
	}

	_ = cmd.Wait() // the code is part of the result
	must(r.t, ctx.Err())
	return cmd.ProcessState.ExitCode()
}

// anySecret is the value of all variables.
const anySecret = "the-value-of-each-variable-of-a-route"

// await waits until a condition holds.
func (r *trial) await(what string, holds func() bool) {
	harness.Eventually(r.t, deadline, func() error {
		if !holds() {
			return errors.New("waiting for " + what)
		}

		return nil
	})
}

func (r *trial) awaitLastRecord() {
	r.await("the last record", func() bool { return strings.Contains(r.readOutputs(), lastRecord) })
}

func (r *trial) readOutputs() string {
	text := r.filesText(readTree(r.t, filepath.Join(r.dir, "out")))
	for _, out := range r.outputs {
		if content := out.read(); content != "" {
			text += "== " + out.title + "\n" + content + "\n"
		}
	}

	return text
}

func (r *trial) filesText(files fixture) (text string) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if len(files[name]) == 0 || strings.Contains(name, "_mqb") || strings.HasPrefix(filepath.Base(name), ".") {
			continue
		}

		content := string(decompress(r.t, name, files[name]))
		if strings.HasSuffix(name, ".parquet") {
			dir := r.t.TempDir()
			content = runProgram(r.t, dir, nil, "mqbctl", "copy", fleettest.Write(r.t, dir, "part.parquet", content), "-").stdout
		}

		text += "== " + name + "\n" + content
	}

	return text
}

// masks replace what differs between two runs of one program. TestIDsOfFormat1NeverChange, TestVersionsRiseWithEachChange and
// TestALetterHasTheMillisecondsOfItsRefusal pin the ids of messages, the versions and the times of letters.
// TestRepeatKeysNeverChange, TestAChangeHasTheLSNOfItsCommit, TestAChangeHasTheGTIDOfItsTransaction, TestAnEventKeepsTheTimeOfItsCommit,
// TestTheMarksOfSetsNeverChange, TestObjectsOfADayShareAPrefix and TestADocumentHasTheTimeOfItsWrite pin the other ids, places and times.
var masks = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`unique\d{4}|\bq\d+\b`), "NAME"},
	{regexp.MustCompile(`127\.0\.0\.1:\d+`), "ADDRESS"},
	{regexp.MustCompile(dataUUID), "DATA-"},
	{regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`), "UUID"},
	{regexp.MustCompile(`\b([0-9a-f]{32}|[0-9a-f]{24}|[a-z2-7]{16}/[a-z2-7]{16})\b`), "ID"},
	{regexp.MustCompile(`"bxwN4`), `"DATA-`}, // dataUUID in base64
	{regexp.MustCompile(`"[\w+/]{22}==","subType":"04"`), "UUID"},
	{regexp.MustCompile(`\.s[0-9a-f]{16}\.`), ".SET."},
	{regexp.MustCompile(`20(2[5-9]|[3-9]\d)[-/]\d\d[-/]\d\d([T ][\d:.]+)?`), "NOW"},
	{regexp.MustCompile(`\b(17[4-9]|1[89]\d|2\d\d)\d{7}(\d{3})*(-\d+)?\b`), "NOW"},
	{regexp.MustCompile(`((?:mqb\.version|\blsn|\.gtid)"?[:=]"?)[\w/.:-]+`), "${1}PLACE"},
}

func maskResult(text string) string {
	for _, mask := range masks {
		text = mask.pattern.ReplaceAllString(text, mask.with)
	}

	return text
}
