//go:build servers

package library

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors/file"
	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
)

// victimDirVariable makes the test binary the program that is killed. The example won't do, since it has Listen.
const victimDirVariable = "MQB_TEST_VICTIM_DIR"

type effectFunc = func(ctx context.Context, key string) ([]byte, error)

func answerWith(result string) effectFunc {
	return func(context.Context, string) ([]byte, error) { return []byte(result), nil }
}

// startWithoutListen starts a node whose handler runs an effect for each message.
func startWithoutListen(t *testing.T, dir string, effect effectFunc) *mqb.Node {
	t.Helper()
	handler := mqb.Handler("charge", func(ctx context.Context, _ *struct{}, m mqb.Message) error {
		result, err := mqb.Once(ctx, "charge/"+string(m.Payload()), effect)
		m.SetPayload(result)

		return err
	})
	node, err := mqb.Start(t.Context(), mqb.Config{
		DataDir: filepath.Join(dir, "state"), Plugins: []mqb.Plugin{mqb.Advanced(file.Type()), handler}, Log: slog.New(slog.DiscardHandler),
	})
	fleettest.Must(t, err)

	return node
}

// runWithoutListen runs an effect for each line of the file orders in dir, and writes the results to receipts.
func runWithoutListen(t *testing.T, dir string, effect effectFunc) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	node := startWithoutListen(t, dir, effect)
	defer func() { fleettest.Must(t, node.Stop(t.Context())) }()

	_, err := node.Apply(ctx, fmt.Sprintf(`orders:
  input: {file: {path: %q, format: raw}}
  handler: {charge: {}}
  output: {file: {path: %q, format: raw}}
  exit_on_empty: true`, filepath.Join(dir, "orders"), filepath.Join(dir, "receipts")))
	fleettest.Must(t, err)
	fleettest.Must(t, node.Wait(ctx, "orders"))
}

// onceIn runs mqbctl once in the directory of the stopped program.
func onceIn(t *testing.T, dir string, args ...string) ([]byte, error) {
	t.Helper()
	mqbctl := filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl")

	return fleet.Run(t.Context(), mqbctl, append([]string{"once", "--data-dir", filepath.Join(dir, "state")}, args...)...)
}

func expectReceipts(t *testing.T, dir, want string) {
	t.Helper()
	receipts, err := os.ReadFile(filepath.Join(dir, "receipts"))
	fleettest.Must(t, err)
	if string(receipts) != want {
		t.Errorf("receipts: %q, want %q", receipts, want)
	}
}

func TestADoubtIsResolvedInTheDirectoryOfAKilledProgram(t *testing.T) {
	t.Parallel()
	if dir := os.Getenv(victimDirVariable); dir != "" {
		runWithoutListen(t, dir, func(_ context.Context, key string) ([]byte, error) {
			if key == "charge/2" {
				_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
				select {}
			}

			return []byte("before"), nil
		})

		return
	}

	dir := t.TempDir()
	fleettest.Write(t, dir, "orders", "1\n2\n3\n")
	victim := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	victim.Env = append(os.Environ(), victimDirVariable+"="+dir)
	if out, err := victim.CombinedOutput(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Fatalf("the program was not killed: %v\n%s", err, out)
	}

	once := func(args ...string) []byte {
		out, err := onceIn(t, dir, args...)
		fleettest.Must(t, err)

		return out
	}

	var listed struct{ Doubts []struct{ Key string } }
	fleettest.Must(t, json.Unmarshal(once("list", "orders", "-o", "json"), &listed))
	if len(listed.Doubts) != 1 || listed.Doubts[0].Key != "charge/2" {
		t.Fatalf("in doubt: %v, want charge/2", listed.Doubts)
	}

	once("resolve", "orders", "charge/2", "--as", "done", "--result", "resolved")
	runWithoutListen(t, dir, answerWith("after"))
	expectReceipts(t, dir, "before\nresolved\nafter\n")
}

func TestOnlyForgetLetsANewRouteRepeatEffects(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fleettest.Write(t, dir, "orders", "1\n2\n")

	expectFailure := func(want string, args ...string) {
		t.Helper()
		if _, err := onceIn(t, dir, args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("once %v: %v, want an error with %q", args, err, want)
		}
	}
	deleteRoute := func() {
		node := startWithoutListen(t, dir, nil)
		fleettest.Must(t, errors.Join(node.Delete(t.Context(), "orders"), node.Stop(t.Context())))

		// A new route doesn't append to the file of another one.
		written, _ := filepath.Glob(filepath.Join(dir, "*receipts*"))
		for _, path := range written {
			fleettest.Must(t, os.Remove(path))
		}
	}

	runWithoutListen(t, dir, answerWith("first"))
	expectFailure("the directory has these routes: orders", "list", "ordres")
	expectFailure("delete the route first", "forget", "orders")

	deleteRoute()
	expectFailure("the directory has no routes", "list", "orders")
	expectFailure("no keys", "forget", "ordres")
	runWithoutListen(t, dir, answerWith("second"))
	expectReceipts(t, dir, "first\nfirst\n")

	deleteRoute()
	_, err := onceIn(t, dir, "forget", "orders")
	fleettest.Must(t, err)
	runWithoutListen(t, dir, answerWith("third"))
	expectReceipts(t, dir, "third\nthird\n")
}
