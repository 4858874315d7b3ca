package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb"
	"github.com/mqbridge/mqb/connectors/file"
)

// doubtfulProgram has a route with one record, whose effect ends with a timeout.
type doubtfulProgram struct {
	config  mqb.Config
	in, out string
}

func newDoubtfulProgram(t *testing.T) *doubtfulProgram {
	t.Helper()
	dir := t.TempDir()
	p := &doubtfulProgram{in: filepath.Join(dir, "in"), out: filepath.Join(dir, "out")}
	if err := os.WriteFile(p.in, []byte("A\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	charge := mqb.Handler("charge", func(ctx context.Context, _ *struct{}, m mqb.Message) error {
		receipt, err := mqb.Once(ctx, "charge/A", func(context.Context, string) ([]byte, error) { return nil, errors.New("timeout") })
		m.SetPayload(receipt)
		return err
	})
	p.config = mqb.Config{DataDir: filepath.Join(dir, "state"), Plugins: []mqb.Plugin{mqb.Advanced(file.Type()), charge}, Log: slog.New(slog.DiscardHandler)}
	return p
}

// run starts a node, and waits until the route ends or stops. The node keeps running.
func (p *doubtfulProgram) run(t *testing.T) (*mqb.Node, error) {
	t.Helper()
	node, err := mqb.Start(t.Context(), p.config)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = node.Stop(context.Background()) })
	_, err = node.Apply(t.Context(), fmt.Sprintf("r: {input: {file: {path: %q, format: raw}}, handler: charge, output: {file: {path: %q, format: raw}}, exit_on_empty: true}", p.in, p.out))
	return node, errors.Join(err, node.Wait(t.Context(), "r"))
}

func (p *doubtfulProgram) runIntoDoubt(t *testing.T) *mqb.Node {
	t.Helper()
	node, err := p.run(t)
	if !strings.Contains(fmt.Sprint(err), "mqbctl once resolve") {
		t.Fatalf("the first run: %v", err)
	}

	return node
}

func (p *doubtfulProgram) expectReceipt(t *testing.T, err error) {
	t.Helper()
	if written, _ := os.ReadFile(p.out); err != nil || string(written) != "receipt\n" {
		t.Errorf("after the decision, the route wrote %q: %v", written, err)
	}
}

func TestARouteContinuesAsSoonAsItsDoubtIsResolved(t *testing.T) {
	program := newDoubtfulProgram(t)
	t.Setenv("XDG_CONFIG_HOME", t.TempDir()) // for the token that the node creates
	t.Chdir(filepath.Dir(program.in))        // a node that listens uses only files below it
	program.config.Listen = "127.0.0.1:0"
	node := program.runIntoDoubt(t)

	got := mqbctl(t, "", "once", "resolve", "r", "charge/A", "--as", "done", "--result", "receipt", "--server", node.Address())
	if !strings.Contains(got.out, "resolved as done") {
		t.Fatalf("once resolve: %+v", got)
	}

	// Wait returns the old error unless the partition was woken.
	program.expectReceipt(t, node.Wait(t.Context(), "r"))
}

func TestADoubtOfAStoppedProgramIsResolvedInItsDirectory(t *testing.T) {
	program := newDoubtfulProgram(t)
	if err := program.runIntoDoubt(t).Stop(t.Context()); err != nil {
		t.Fatal(err)
	}

	for _, step := range [][2]string{
		{"list r", "charge/A"},
		{"forget r", "delete the route first"},
		{"resolve r charge/A", "--as done if it happened"},
		{"resolve r charge/B --as skip", "the route doesn't know it"},
		{"resolve r charge/A --as done --result receipt", "resolved as done"},
		{"resolve r charge/A --as repeat", "its effect happened"},
	} {
		if got := mqbctl(t, "", append(strings.Fields("once "+step[0]), "--data-dir", program.config.DataDir)...); !strings.Contains(got.out+got.err, step[1]) {
			t.Errorf("once %s: %+v", step[0], got)
		}
	}

	_, err := program.run(t)
	program.expectReceipt(t, err)
}
