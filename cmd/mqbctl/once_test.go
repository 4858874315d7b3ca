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

func TestADoubtOfAStoppedProgramIsResolvedInItsDirectory(t *testing.T) {
	dir := t.TempDir()
	state, in, out := filepath.Join(dir, "state"), filepath.Join(dir, "in"), filepath.Join(dir, "out")
	if err := os.WriteFile(in, []byte("A\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	charge := mqb.Handler("charge", func(ctx context.Context, _ *struct{}, m mqb.Message) error {
		receipt, err := mqb.Once(ctx, "charge/A", func(context.Context, string) ([]byte, error) { return nil, errors.New("timeout") })
		m.SetPayload(receipt)
		return err
	})
	runProgram := func() error {
		node, err := mqb.Start(t.Context(), mqb.Config{DataDir: state, Plugins: []mqb.Plugin{mqb.Advanced(file.Type()), charge}, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Stop(t.Context())

		_, err = node.Apply(t.Context(), fmt.Sprintf("r: {input: {file: {path: %q, format: raw}}, handler: charge, output: {file: {path: %q, format: raw}}, exit_on_empty: true}", in, out))
		return errors.Join(err, node.Wait(t.Context(), "r"))
	}

	if err := runProgram(); !strings.Contains(fmt.Sprint(err), "mqbctl once resolve") {
		t.Fatalf("the first run: %v", err)
	}

	for _, step := range [][2]string{
		{"list r", "charge/A"},
		{"forget r", "delete the route first"},
		{"resolve r charge/A", "--as done if it happened"},
		{"resolve r charge/B --as skip", "the route doesn't know it"},
		{"resolve r charge/A --as done --result receipt", "resolved as done"},
		{"resolve r charge/A --as repeat", "its effect happened"},
	} {
		if got := mqbctl(t, "", append(strings.Fields("once "+step[0]), "--data-dir", state)...); !strings.Contains(got.out+got.err, step[1]) {
			t.Errorf("once %s: %+v", step[0], got)
		}
	}

	err := runProgram()
	if written, _ := os.ReadFile(out); err != nil || string(written) != "receipt\n" {
		t.Errorf("the second run wrote %q: %v", written, err)
	}
}
