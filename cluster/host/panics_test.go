package host_test

import (
	"io"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/internal/hook/actorhook"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

func fetch(t *testing.T, node *host.Node, config host.Config, path string) string {
	t.Helper()
	token, err := os.ReadFile(config.Access.TokenFile)
	must(t, err)
	request, err := http.NewRequestWithContext(patient(t), http.MethodGet, "http://"+node.Address()+path, nil)
	must(t, err)
	request.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	request.Close = true

	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	must(t, err)
	return string(body)
}

func TestPanicsOfAnActorShowInEventsDoctorAndMetrics(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write(t, dir+"/in1.jsonl", "{\"n\":1}\n{\"n\":2}\n")
	config := member(t, dir, "n1")
	config.DataDir, config.Log = t.TempDir(), slog.New(slog.DiscardHandler)
	config.Registry = connectors.NewRegistry([]connectors.Type{file.Type()}, nil)
	node, err := host.Open(patient(t), config)
	must(t, err)
	t.Cleanup(func() { _ = node.Close() })

	var starts atomic.Int64
	actorhook.Of(node.Env().Scope).At = func(point actorhook.Point) {
		if point.Work == "startPartition" && starts.Add(1) <= 2 {
			panic("a bug")
		}
	}

	node.Run(patient(t))
	for range wait.Poll(patient(t), 10*time.Millisecond) {
		if _, err := node.Actors(); err == nil {
			break
		}
	}

	apply(t, node, copyFiles, dir)
	must(t, node.Wait(patient(t), "copy"))
	if got := countLines(t, dir+"/out-*"); got != 2 {
		t.Errorf("%d records, want 2", got)
	}

	for path, want := range map[string]string{
		"/v1/events": "panic in the actor of partition copy/",
		"/v1/doctor": "2 panics since its start",
		"/metrics":   `mqb_panics_total{place="partition"} 2`,
	} {
		if got := fetch(t, node, config, path); !strings.Contains(got, want) {
			t.Errorf("%s lacks %q: %s", path, want, got)
		}
	}
}
