//go:build servers

package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

//tier:soak
func TestMoveToATimeWarnsOfWrittenFiles(t *testing.T) {
	t.Parallel()
	broker, topic := topicOfDays(t)
	for output, warning := range map[string]string{
		`file: {path: "%s/${partition}.txt"}`:          "to append to them",
		`file: {path: "%s", name_by: source_position}`: "to add only the records that they lack",
		`object_store: {url: "file://%s"}`:             "",
	} {
		dir := t.TempDir()
		output = fmt.Sprintf(output, t.TempDir())
		file := writeFile(t, "r.yaml", fmt.Sprintf("routes: {r: {input: {kafka: {url: %q, topic: %s}}, output: {%s}}}", broker.Addr, topic, output))
		runFile(t, file, dir, "--position", "2020-03-04")

		r := mqbctl(t, "", "checkpoint", "set", "r", "2020-03-02", "--yes", "--data-dir", filepath.Join(dir, "state"))
		if r.code != 0 || !strings.Contains(r.err, warning) || (r.err == "") != (warning == "") {
			t.Errorf("%s: want the warning %q: %+v", output, warning, r)
		}

		if _, r := runFile(t, file, dir); (r.code == 0) != (warning == "") {
			t.Errorf("%s: the warning %q was wrong: %+v", output, warning, r)
		}
	}
}

//tier:soak
func TestKafkaWithoutAGroupSaysThatItSkipsRecords(t *testing.T) {
	t.Parallel()
	broker, topic := topicOfDays(t)
	text := fmt.Sprintf("routes: {r: {input: {kafka: {url: %q, topic: %s}}, output: null}}", broker.Addr, topic)
	if s, r := runFile(t, writeFile(t, "r.yaml", text), t.TempDir()); s.Read != 0 || strings.Count(r.err, "has no group_id") != 1 {
		t.Errorf("%+v", r)
	}

	n := newNode(t)
	if r := n.runCtl(t, text, "apply", "-"); !strings.Contains(r.out, "starts with new records") {
		t.Errorf("a new route: %+v", r)
	}

	if r := n.runCtl(t, text, "apply", "-", "--position", "earliest"); !strings.Contains(r.out, "keeps its position; mqbctl checkpoint reset") {
		t.Errorf("an unchanged route: %+v", r)
	}
}

//tier:soak
func TestEarliestSaysThatItHasNoEffectOnANewKafkaRoute(t *testing.T) {
	t.Parallel()
	broker, topic := topicOfDays(t)
	for settings, start := range map[string]string{
		"":                     "starts with new records",
		", group_id: " + topic: "starts at its group's offsets, if it has any",
		", consumer_options: [[auto.offset.reset, earliest]]": "",
	} {
		text := fmt.Sprintf("routes: {r: {input: {kafka: {url: %q, topic: %s%s}}, output: null}}", broker.Addr, topic, settings)
		says := func(answer string) bool {
			return strings.Contains(answer, start) && strings.Contains(answer, "no effect") && strings.Contains(answer, "mqbctl checkpoint reset")
		}

		if r := newNode(t).runCtl(t, text, "apply", "-", "--position", "earliest"); r.code != 0 || says(r.out) != (start != "") {
			t.Errorf("apply with %q: %+v", settings, r)
		}

		if _, r := runFile(t, writeFile(t, "r.yaml", text), t.TempDir(), "--position", "earliest"); r.code != 0 || says(r.err) != (start != "") {
			t.Errorf("run with %q: %+v", settings, r)
		}
	}
}
