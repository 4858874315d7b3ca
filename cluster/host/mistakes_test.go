package host_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/events"
	"github.com/mqbridge/mqb/test/harness"
)

func TestAMisspeltFieldShowsInThePreviewAndAsAnEvent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := serve(t, member(t, dir, "one"))
	write(t, dir+"/in.csv", "email\na@example.com\n")
	apply(t, node.Node, `r: {exit_on_empty: true, input: {file: {path: "%s/in.csv", format: csv}, steps: [{drop: [emial]}]}, output: {"null": {}}}`, dir)
	must(t, node.Wait(patient(t), "r"))

	const want = "drop: the first records have no field emial"
	preview, err := node.api.Preview(t.Context(), "r", api.PreviewRequest{})
	must(t, err)
	if !strings.Contains(fmt.Sprint(preview.Notes), want) {
		t.Errorf("the notes are %q", preview.Notes)
	}

	answer, err := node.api.Events(t.Context(), "r", "")
	must(t, err)
	if !slices.ContainsFunc(answer.Events, func(e events.Event) bool { return e.Kind == "warning" && strings.Contains(e.Text, want) }) {
		t.Errorf("the events are %+v", answer.Events)
	}
}

func TestSeveralPartitionsForOneFileHaveACauseAndAFix(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	node := serve(t, member(t, dir, "one"))
	write(t, dir+"/a.csv", "n\n1\n")
	write(t, dir+"/b.csv", "n\n2\n")
	apply(t, node.Node, `r: {input: {file: {path: "%[1]s/*.csv", format: csv}}, output: {file: {path: "%[1]s/all.jsonl"}}}`, dir)

	var trouble *api.Trouble
	harness.Eventually(t, time.Minute, func() error {
		route, err := node.api.Route(t.Context(), "r")
		if trouble = route.Trouble; err == nil && (trouble == nil || !strings.Contains(trouble.Next, "${partition}")) {
			return fmt.Errorf("the trouble is %+v", trouble)
		}

		return err
	})

	if !strings.Contains(trouble.Cause, "only one partition") || !strings.Contains(trouble.Next, "name_by: source_position") || !strings.Contains(trouble.Next, "mqbctl apply") {
		t.Errorf("%+v", trouble)
	}
}
