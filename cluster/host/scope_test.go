package host_test

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file"
	httpendpoint "github.com/mqbridge/mqb/connectors/http"
	"github.com/mqbridge/mqb/connectors/memory"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/middleware"
)

func startTwo(t *testing.T) [2]*host.Node {
	t.Helper()
	registry := connectors.NewRegistry([]connectors.Type{file.Type(), memory.Type(), httpendpoint.Type()}, middleware.Types())
	return [2]*host.Node{start(t, host.Config{Registry: registry}), start(t, host.Config{Registry: registry})}
}

func eventually(t *testing.T, what string, isTrue func() bool) {
	t.Helper()
	for range wait.Poll(patient(t), 10*time.Millisecond) {
		if isTrue() {
			return
		}
	}

	t.Fatal("never true: " + what)
}

func TestNodesOfAProcessHaveTheirOwnTopics(t *testing.T) {
	t.Parallel()
	nodes, dir := startTwo(t), t.TempDir()
	for i, node := range nodes {
		write(t, fmt.Sprintf("%s/in%d", dir, i), strings.Repeat("{}\n", 2+i))
		apply(t, node, `fill: {exit_on_empty: true, input: {file: {path: "%s/in%d"}}, output: {memory: own-topic}}`, dir, i)
		must(t, node.Wait(patient(t), "fill"))
	}

	for i, node := range nodes {
		apply(t, node, `empty: {exit_on_empty: true, input: {memory: own-topic}, output: {file: {path: "%s/out%d"}}}`, dir, i)
		must(t, node.Wait(patient(t), "empty"))
		if got := countLines(t, fmt.Sprintf("%s/out%d", dir, i)); got != 2+i {
			t.Errorf("node %d read %d records from its topic, want %d", i, got, 2+i)
		}
	}
}

func TestNodesOfAProcessDeduplicateOnTheirOwn(t *testing.T) {
	t.Parallel()
	for i, node := range startTwo(t) {
		dir := t.TempDir()
		write(t, dir+"/in", "{\"id\":1}\n{\"id\":1}\n{\"id\":2}\n")
		apply(t, node, `
once:
  exit_on_empty: true
  input:
    file: {path: "%[1]s/in"}
    middlewares: [deduplication: {store: "memory://seen", key: "${payload:id}", ttl_seconds: 3600}]
  output: {file: {path: "%[1]s/out"}}
`, dir)
		must(t, node.Wait(patient(t), "once"))
		if got := countLines(t, dir+"/out"); got != 2 {
			t.Errorf("node %d wrote %d records, want 2", i, got)
		}
	}
}

func TestANodeThatStopsClosesOnlyItsOwnListeners(t *testing.T) {
	t.Parallel()
	nodes, dir := startTwo(t), t.TempDir()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	post := func(address string) error {
		answer, err := client.Post("http://"+address, "application/json", strings.NewReader("{}"))
		if err != nil {
			return err
		}
		defer answer.Body.Close()
		if answer.StatusCode >= 300 {
			return fmt.Errorf("status %d", answer.StatusCode)
		}

		return nil
	}

	var addresses [2]string
	for i, node := range nodes {
		free, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		addresses[i] = free.Addr().String()
		must(t, free.Close())
		apply(t, node, `hook: {input: {http: {url: "%s"}}, output: {file: {path: "%s/out%d"}}}`, addresses[i], dir, i)
		eventually(t, "the route listens", func() bool { return post(addresses[i]) == nil })
	}

	must(t, nodes[0].Stop(patient(t)))
	must(t, post(addresses[1]))
	if post(addresses[0]) == nil {
		t.Error("the stopped node still listens")
	}
}
