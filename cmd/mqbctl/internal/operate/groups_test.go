package operate

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
)

func TestGroupsShowsBothSidesAndPassesOnARefusal(t *testing.T) {
	// With the user's token, the client would ask the node to prove that it knows it.
	t.Setenv("HOME", t.TempDir())
	t.Setenv("XDG_CONFIG_HOME", "")

	const group = `{"name": "a", "state": "ready", "source_lag": 3, "target_lag": -1,
		"partitions": [{"partition": "t-0", "source_offset": 7, "source_end": 10, "target_offset": -1, "target_end": 12}]}`
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); r.URL.Path + string(body) {
		case "/v1/routes/mirror/groups":
			_, _ = io.WriteString(w, `{"groups": [`+group+`]}`)
		case `/v1/routes/mirror/groups/hand-over{"group":"a","wait_seconds":60}`:
			_, _ = io.WriteString(w, group)
		case "/v1/routes/mirror/verify":
			_, _ = io.WriteString(w, ` {"report": {"differences": [{"kind": "missing", "topic": "t", "partition": 0, "text": "it lacks records"}]}}`)
		default:
			http.Error(w, `{"error": "it has consumers", "code": "refused"}`, http.StatusConflict)
		}
	}))
	defer node.Close()

	for args, want := range map[string]string{
		"mirror":               "a ready 1 3 - -",
		"mirror --offsets":     "a t-0 7 10 - 12 -",
		"mirror --hand-over a": "warning: t-0: it lacks records warning: the copy has 1 difference: keep the source, and run mqbctl verify a: handed over with 1 partition",
		"mirror --hand-over b": "failed: it has consumers",
		"mirror --wait 1s":     "failed: --wait needs --hand-over",
	} {
		var out strings.Builder
		cmd := GroupsCommand(&cli.App{Out: &out, Err: &out, Server: node.URL})
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs(strings.Fields(args))
		if err := cmd.ExecuteContext(t.Context()); err != nil {
			out.WriteString("failed: " + err.Error())
		}

		if got := strings.Join(strings.Fields(out.String()), " "); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}
}
