//go:build servers

package lives

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const nodeName = "n1"

// mirrorRoute runs a route as an operator does, in a cluster of one node or with mqbctl run.
type mirrorRoute struct {
	routeOptions
	t          *testing.T
	nodes      *fleet.Fleet
	name, file string
	// process is mqbctl run.
	process         *harness.Process
	isUp, isApplied bool
	// startedAt is the length of the log at the last start.
	startedAt int
}

// define writes the file of the next route.
func (r *mirrorRoute) define(name, group, topics string, source, target broker) {
	output := map[string]any{"url": target.Addr, "topic": r.Prefix + "${metadata:mqb.src.topic}", "transactions": r.Transactions}
	if r.OneTopic {
		output["topic"] = r.Prefix + topics
	}

	if r.Groups {
		output["groups"] = []string{name + "-readers"}
	}

	if r.SetsHeader {
		output["headers"] = map[string]string{routeHeader: name}
	}

	if r.FollowsSettings {
		output["follow_settings"], output["like_source"] = true, true
	}

	text, err := json.Marshal(map[string]any{"routes": map[string]any{name: map[string]any{
		"faithful_copy": true,
		"input":         map[string]any{"kafka": map[string]any{"url": source.Addr, "topic": topics, "group_id": group}},
		"output":        map[string]any{"kafka": output},
	}}})
	fleettest.Must(r.t, err)
	r.name, r.file, r.isApplied = name, fleettest.Write(r.t, r.nodes.Dir, name+".yaml", string(text)), false
}

func (r *mirrorRoute) program() string { return filepath.Join(r.nodes.Bin, "mqbctl") }

func (r *mirrorRoute) dataDir() string { return filepath.Join(r.nodes.Dir, r.name) }

// ctl runs mqbctl with the node, if there is one.
func (r *mirrorRoute) ctl(args ...string) ([]byte, error) {
	if r.InCluster {
		args = append([]string{"--server", r.nodes.Addr(nodeName)}, args...)
	}

	return fleet.Run(r.t.Context(), r.program(), args...)
}

func (r *mirrorRoute) mustCtl(args ...string) {
	r.t.Helper()
	_, err := r.ctl(args...)
	fleettest.Must(r.t, err)
}

func (r *mirrorRoute) start(flags ...string) {
	r.isUp, r.startedAt = true, r.logLength()
	switch {
	case !r.InCluster:
		// The harness keeps only the end of a program's output.
		args := []string{"-c", `exec "$@" >>"$0" 2>&1`, r.nodes.LogPath(nodeName), r.program(), "run", r.file, "--follow", "--data-dir", r.dataDir()}
		r.process = harness.Start(r.t, harness.Spec{Name: "mqbctl run", Path: "sh", Args: append(args, flags...)})
	case r.isApplied:
		r.mustCtl("resume", r.name)
	default:
		r.mustCtl(append([]string{"apply", r.file}, flags...)...)
		r.isApplied = true
	}
}

func (r *mirrorRoute) stop() {
	if r.isUp = false; !r.InCluster {
		r.process.Stop()
		return
	}

	r.mustCtl("pause", r.name)
	fleettest.Must(r.t, r.nodes.Until(r.t.Context(), patience, "the route pauses", func(leases fleet.Leases) bool {
		return !slices.ContainsFunc(leases, func(lease fleet.Lease) bool { return lease.Owner != "" && lease.State != "paused" })
	}))
}

func (r *mirrorRoute) crash() {
	if !r.InCluster {
		r.process.Kill()
		r.start()
		return
	}

	r.nodes.Kill(nodeName)
	r.startedAt = r.logLength()
	fleettest.Start(r.t, r.nodes, nodeName)
}

// checkpoint changes a position of a stopped route.
func (r *mirrorRoute) checkpoint(command string, args ...string) {
	args = append([]string{"checkpoint", command, r.name, "--yes"}, args...)
	if !r.InCluster {
		args = append(args, "--data-dir", r.dataDir())
	}

	r.mustCtl(args...)
}

func (r *mirrorRoute) logLength() int { return len(r.nodes.Log(nodeName)) }

// warnings returns the lines after a place in the log that have all the words. A retry says nothing about a loss.
func (r *mirrorRoute) warnings(since int, words ...string) (found string) {
	for line := range strings.Lines(r.nodes.Log(nodeName)[since:]) {
		isWarning := strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR")
		isRetry := strings.Contains(line, "retrying") || strings.Contains(line, "lost ownership")
		if isWarning && !isRetry && !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(line, word) }) {
			found += line
		}
	}

	return found
}

func (r *mirrorRoute) hasStopped(partition string) bool {
	if r.process != nil && r.isUp {
		select {
		case <-r.process.Done():
			r.t.Fatalf("mqbctl run has ended: %v", r.process.Wait())
		default:
		}
	}

	return r.warnings(r.startedAt, "partition stopped", "partition="+partition+" ") != ""
}

// report is the answer of mqbctl verify.
type report struct {
	Clean                bool
	Partitions           int
	Differences, Skipped []difference
	text                 string
}

type difference struct {
	Kind, Topic, Text, Advice string
	Partition                 *int
	SourceOffset              *int64 `json:"source_offset"`
	TargetOffset              *int64 `json:"target_offset"`
}

func (r *mirrorRoute) verify(flags ...string) (answer report, err error) {
	subject := r.file
	if r.InCluster {
		subject = r.name
	}

	out, err := r.ctl(append([]string{"verify", subject, "-o", "json"}, flags...)...)
	if decodeErr := json.Unmarshal(out, &answer); decodeErr != nil {
		return answer, errors.Join(err, decodeErr)
	}

	answer.text = strings.Join(strings.Fields(string(out)), " ")
	if exit, ok := errors.AsType[*fleet.ExitError](err); ok && exit.Code == 1 && !answer.Clean {
		return answer, nil
	}

	if err == nil && !answer.Clean || answer.Clean != (len(answer.Differences) == 0) {
		return answer, errors.New("the exit code, clean and differences disagree: " + answer.text)
	}

	return answer, err
}
