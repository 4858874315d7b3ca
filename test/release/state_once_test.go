//go:build servers

package release

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors/builtin"
)

// onceVariable makes the test binary a program that embeds mqb. It dies in the effect whose key is the value.
const onceVariable = "MQB_RELEASE_ONCE"

// The program dies with two finished effects whose records aren't committed, and one effect in doubt.
func onceScenarios() []scenario {
	return []scenario{{
		name: "once", route: routeText("", sqliteOutput, "handler: {charge: {}}"), sqlBefore: sqliteOrders, copies: 2,
		begin:  func(s *site) { s.runOnceProgram("charge/13", -1) },
		resume: func(s *site, _ fixture) { s.runOnceProgram("", 0) },
	}}
}

func (s *site) runOnceProgram(crashAt string, wantCode int) {
	self, err := os.Executable()
	must(s.t, err)

	cmd := exec.CommandContext(s.t.Context(), self)
	cmd.Dir, cmd.Env = s.dir, []string{"HOME=" + s.dir, onceVariable + "=" + crashAt}
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != wantCode {
		s.t.Fatalf("the program ended with %v, want the code %d\n%s", err, wantCode, out)
	}
}

func onceMain(crashAt string) int {
	if err := runCharges(crashAt); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}

	return 0
}

func runCharges(crashAt string) error {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()

	routes, err := os.ReadFile("route.yaml")
	if err != nil {
		return err
	}

	handler := mqb.Handler("charge", func(ctx context.Context, _ *struct{}, m mqb.Message) error { return charge(ctx, m, crashAt) })
	node, err := mqb.Start(ctx, mqb.Config{DataDir: ".mqb", Plugins: []mqb.Plugin{mqb.Types(builtin.Registry()), handler}})
	if err != nil {
		return err
	}

	if _, err = node.Apply(ctx, string(routes)); err == nil {
		err = node.Wait(ctx, "orders")
	}

	return errors.Join(err, node.Stop(ctx))
}

// charge has the effect of appending the record to a file. The result tells whether the effect was in doubt.
func charge(ctx context.Context, m mqb.Message, crashAt string) error {
	var order struct{ ID int }
	if err := json.Unmarshal(m.Payload(), &order); err != nil {
		return mqb.Stop(err)
	}

	effect := func(_ context.Context, key string) ([]byte, error) {
		file, err := os.OpenFile("out-effects", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			return nil, err
		}
		defer file.Close()

		if _, err = fmt.Fprintf(file, "%s\n", m.Payload()); key == crashAt {
			err = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}

		return []byte("charged"), err
	}

	lookUp := func(context.Context, string) ([]byte, bool, error) { return []byte("looked up"), true, nil }
	result, err := mqb.Once(ctx, fmt.Sprint("charge/", order.ID), effect, mqb.Ask(lookUp))
	if err == nil {
		m.SetPayload(fmt.Appendf(nil, `{"id":%d,"note":"note-%[1]d. %s"}`, order.ID, result))
	}

	return err
}
