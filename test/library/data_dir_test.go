package library

import (
	"context"
	"encoding/json"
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

// runWithoutListen runs an effect for each line of the file orders in dir, and writes the results to receipts.
func runWithoutListen(t *testing.T, dir string, effect func(ctx context.Context, key string) ([]byte, error)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	handler := mqb.Handler("charge", func(ctx context.Context, _ *struct{}, m mqb.Message) error {
		result, err := mqb.Once(ctx, "charge/"+string(m.Payload()), effect)
		m.SetPayload(result)

		return err
	})
	node, err := mqb.Start(ctx, mqb.Config{
		DataDir: filepath.Join(dir, "state"), Plugins: []mqb.Plugin{mqb.Advanced(file.Type()), handler}, Log: slog.New(slog.DiscardHandler),
	})
	fleettest.Must(t, err)
	defer func() { fleettest.Must(t, node.Stop(t.Context())) }()

	_, err = node.Apply(ctx, fmt.Sprintf(`orders:
  input: {file: {path: %q, format: raw}}
  handler: {charge: {}}
  output: {file: {path: %q, format: raw}}
  exit_on_empty: true`, filepath.Join(dir, "orders"), filepath.Join(dir, "receipts")))
	fleettest.Must(t, err)
	fleettest.Must(t, node.Wait(ctx, "orders"))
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

	dir, mqbctl := t.TempDir(), filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl")
	fleettest.Write(t, dir, "orders", "1\n2\n3\n")
	victim := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	victim.Env = append(os.Environ(), victimDirVariable+"="+dir)
	if out, err := victim.CombinedOutput(); err == nil || !strings.Contains(err.Error(), "killed") {
		t.Fatalf("the program was not killed: %v\n%s", err, out)
	}

	once := func(args ...string) []byte {
		out, err := fleet.Run(t.Context(), mqbctl, append([]string{"once", "--data-dir", filepath.Join(dir, "state")}, args...)...)
		fleettest.Must(t, err)

		return out
	}

	var listed struct{ Doubts []struct{ Key string } }
	fleettest.Must(t, json.Unmarshal(once("list", "orders", "-o", "json"), &listed))
	if len(listed.Doubts) != 1 || listed.Doubts[0].Key != "charge/2" {
		t.Fatalf("in doubt: %v, want charge/2", listed.Doubts)
	}

	once("resolve", "orders", "charge/2", "--as", "done", "--result", "resolved")
	runWithoutListen(t, dir, func(context.Context, string) ([]byte, error) { return []byte("after"), nil })

	receipts, err := os.ReadFile(filepath.Join(dir, "receipts"))
	fleettest.Must(t, err)
	if want := "before\nresolved\nafter\n"; string(receipts) != want {
		t.Errorf("receipts: %q, want %q", receipts, want)
	}
}
