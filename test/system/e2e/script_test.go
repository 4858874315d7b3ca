//go:build servers

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

const doublingRoute = `routes:
  r:
    input: {file: {path: "DIR/in.jsonl", format: raw}, steps: [{script: {file: double.star}}]}
    output: {file: {path: "DIR/out.jsonl", format: raw}}
`

func multiplyingScript(factor int) string {
	return fmt.Sprintf("def process(msg):\n    return {\"n\": msg.payload[\"n\"] * %d}\n", factor)
}

func TestEachCommandFindsTheScriptBesideItsRouteFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fleettest.Must(t, os.Mkdir(filepath.Join(dir, "conf"), 0o700))
	fleettest.Write(t, dir, "in.jsonl", `{"n":21}`+"\n")
	fleettest.Write(t, dir, "conf/double.star", multiplyingScript(2))
	fleettest.Write(t, dir, "conf/route.yaml", strings.ReplaceAll(doublingRoute, "DIR", dir)+"tests:\n  - {given: [{n: 2}], expect: [{n: 4}]}\n")

	runShell(t, dir, `mqbctl validate conf/route.yaml | grep exactly-once
mqbctl preview conf/route.yaml | grep '{"n":42}'
mqbctl test conf/route.yaml
mqbctl run conf/route.yaml
echo '{"n":1}' >> in.jsonl
sed -i s/2/3/ conf/double.star
mqbctl run conf/route.yaml
test "$(cat out.jsonl | tr -d '\n')" = '{"n":42}{"n":3}'
mqbctl test conf/route.yaml && exit 1
echo '{}' >> in.jsonl
mqbctl run conf/route.yaml 2>&1 | grep 'script: double.star: line 2: '`)
}

func TestAScriptIsAVersionOfItsRouteAndNodesReadNoFile(t *testing.T) {
	t.Parallel()
	f, dir := fleettest.New(t, fleettest.Hooks), t.TempDir()
	fleettest.Start(t, f, "n1")

	routes := fleettest.Write(t, dir, "route.yaml", strings.ReplaceAll(doublingRoute, "DIR", dir))
	fleettest.Write(t, dir, "in.jsonl", `{"n":7}`+"\n")
	for _, c := range []struct {
		factor        int
		command, want string
	}{
		{2, "apply " + routes, "created"},
		{2, "apply " + routes, "unchanged"},
		{3, "apply --dry-run " + routes, `* 3}`},
		{3, "apply " + routes, "changed"},
		{0, "rollback r", "changed"},
	} {
		script := fleettest.Write(t, dir, "double.star", multiplyingScript(c.factor))
		if c.factor == 0 {
			fleettest.Must(t, os.Remove(script))
		}

		if out, err := f.Ctl(t.Context(), strings.Fields(c.command)...); err != nil || !strings.Contains(string(out), c.want) {
			t.Fatalf("%s: %v\n%s", c.command, err, out)
		}
	}

	token := fleettest.Write(t, dir, "token", fleettest.UserToken(t))
	fleettest.Must(t, os.Chmod(token, 0o600))

	node, err := client.New(f.Addr("n1"), client.Access{TokenFile: token})
	fleettest.Must(t, err)
	defer node.Close()

	preview, err := node.Preview(t.Context(), "r", api.PreviewRequest{})
	if text, _ := json.Marshal(preview); err != nil || !strings.Contains(string(text), `:14}`) {
		t.Errorf("the preview of the console: %s, %v", text, err)
	}

	onNode := fleettest.Write(t, dir, "other.star", multiplyingScript(5))
	_, err = node.Apply(t.Context(), api.File{Text: strings.NewReplacer("DIR", dir, "double.star", onNode).Replace(doublingRoute)}, "", false)
	if err == nil || !strings.Contains(err.Error(), "put the text into the key code") {
		t.Errorf("a request that names a file of the node: %v", err)
	}
}

func TestARunawayScriptCostsOneRecordAndNoMoreMemory(t *testing.T) {
	t.Parallel()
	const (
		partitions = 8
		allowed    = message.DefaultBudget + 64<<20 // --memory doesn't include the program itself
	)
	dir := t.TempDir()
	fleettest.Write(t, dir, "runaway.star", `def process(msg):
    text, items = "x", []
    for i in range(1 << 60):
        if msg.text == "good":
            return msg
        elif msg.text == "text":
            text += text
        elif msg.text == "list":
            items.append({"i": "x" * 1000})
`)
	routes := fleettest.Write(t, dir, "route.yaml", strings.ReplaceAll(`routes:
  r:
    input: {file: {path: "DIR/in-*", format: raw}, steps: [{script: {file: runaway.star}}]}
    output: {file: {path: "DIR/out-${partition}", format: raw}, steps: [{dlq: {endpoint: {file: {path: "DIR/dead-${partition}"}}}}]}
`, "DIR", dir))
	for i := range partitions {
		fleettest.Write(t, dir, fmt.Sprint("in-", i), "good\nlist\ntext\n"+map[int]string{0: "loop\n"}[i]+"good\n")
	}

	node := harness.Start(t, harness.Spec{
		Name: "mqbd", Path: filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbd"), Dir: dir, Env: []string{"HOME=" + dir, "GOMAXPROCS=8"},
		Args: []string{"--listen", "127.0.0.1:0", "--routes", routes},
	})
	count := func(pattern, text string) (n int) {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern))
		for _, path := range paths {
			n += strings.Count(string(readFile(t, path)), text)
		}

		return n
	}
	harness.Eventually(t, 2*time.Minute, func() error {
		if good, bad := count("out-*", "good\n"), count("dead-*", `"mqb.dlq.error":"script: runaway.star: line `); good != 2*partitions || bad != 2*partitions+1 {
			return fmt.Errorf("%d good and %d bad records", good, bad)
		}

		return nil
	})

	peak, _ := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s+(\d+)`).FindSubmatch(readFile(t, fmt.Sprintf("/proc/%d/status", node.Pid())))[1]))
	if t.Logf("peak RSS: %d MiB", peak>>10); peak<<10 > allowed {
		t.Errorf("the node needed %d MiB", peak>>10)
	}
}
