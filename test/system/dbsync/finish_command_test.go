//go:build servers

package dbsync

import (
	"strings"
	"testing"
)

func TestFinishInvitesApplicationsOnlyIfTheSchemasAreEqual(t *testing.T) {
	t.Parallel()
	const view, invitation = "CREATE VIEW cheap AS SELECT id FROM item", "applications can use the target"
	mqbctl := newCommand(t)
	p := newPostgresPair(t, "CREATE TABLE item (id serial PRIMARY KEY);"+view)
	finish := func(code int, flags ...string) string {
		return mqbctl.want(code, append([]string{"sync", "finish", p.SourceURL, p.TargetURL}, flags...)...)
	}

	p.drain()
	listed, _, _ := strings.Cut(finish(1, "--check"), "\n")
	wantText(t, listed, "difference: view public.cheap is missing in the target")
	p.wantInTarget("SELECT count(*) FROM pg_sequences", "0")

	report := finish(0)
	if wantText(t, report, listed, "1 difference;"); strings.Contains(report, invitation) {
		t.Errorf("a view is missing, but the report is\n%s", report)
	}

	p.inTarget(view)
	wantText(t, finish(0, "--check", "-o", "json"), `"differences": []`)
	wantText(t, finish(0), invitation)
}

//tier:soak
func TestTheTargetRemembersThatTheSchemasMustBeEqual(t *testing.T) {
	t.Parallel()
	mqbctl := newCommand(t)
	p := newPostgresPair(t, "CREATE TABLE item (id int PRIMARY KEY); CREATE VIEW cheap AS SELECT id FROM item")
	p.inTarget("CREATE TABLE mine ()")
	mqbctl.want(0, "sync", p.SourceURL, p.TargetURL, "--drain", "--schema", "full")
	if err := p.tryDrain(); err == nil || !strings.Contains(err.Error(), "has changed the settings") {
		t.Errorf("a run that doesn't know the setting got %v", err)
	}

	wantText(t, mqbctl.want(5, "sync", "finish", p.SourceURL, p.TargetURL), "public.mine is only in the target", "was not ended")
	p.inSource("INSERT INTO item VALUES (1)")
	mqbctl.want(0, "sync", p.SourceURL, p.TargetURL, "--drain")

	wantText(t, mqbctl.want(0, "sync", "finish", p.SourceURL, p.TargetURL, "--accept-differences"), "1 difference;")
	p.wantInTarget("SELECT id FROM cheap", "1")
}
