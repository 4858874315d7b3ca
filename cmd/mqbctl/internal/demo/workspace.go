package demo

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/mqbridge/mqb/cluster/api/client"
)

const workspacePrefix = "mqb-demo-"

// workspace is the temporary directory that has everything of a demo.
type workspace string

func (w workspace) path(names ...string) string {
	return filepath.Join(append([]string{string(w)}, names...)...)
}

// file returns a path in the only directory that routes may use.
func (w workspace) file(names ...string) string { return w.path("files", filepath.Join(names...)) }

func (w workspace) access() client.Access { return client.Access{TokenFile: w.path("token")} }

// sweeper is a child process that removes the workspace when the demo and all its nodes have ended,
// even after kill -9.
type sweeper struct {
	cmd *exec.Cmd
	// hold is the writing end of the sweeper's input. Each process that uses the workspace has it open.
	hold *os.File
}

// newWorkspace creates a workspace, which only this user can enter.
func newWorkspace() (workspace, *sweeper, error) {
	dir, err := os.MkdirTemp("", workspacePrefix)
	if err != nil {
		return "", nil, err
	}

	absolute, err := filepath.Abs(dir)
	if err != nil {
		return "", nil, errors.Join(err, os.Remove(dir))
	}

	s, err := startSweeper(absolute)
	if err != nil {
		return "", nil, errors.Join(err, os.Remove(dir))
	}

	return workspace(absolute), s, nil
}

func startSweeper(dir string) (*sweeper, error) {
	cmd, err := childCommand(roleSweeper, dir)
	if err != nil {
		return nil, err
	}

	input, hold, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer input.Close()

	cmd.Stdin, cmd.SysProcAttr = input, &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, hold.Close())
	}

	return &sweeper{cmd: cmd, hold: hold}, nil
}

// finish removes the workspace. The nodes must have ended.
func (s *sweeper) finish(w workspace) error {
	_ = s.hold.Close()
	_ = s.cmd.Wait()
	return os.RemoveAll(string(w)) // somebody may have killed the sweeper
}

// sweep is the program of the sweeper.
func sweep(dir string) error {
	if !strings.HasPrefix(filepath.Base(dir), workspacePrefix) {
		return fmt.Errorf("%s is not the directory of a demo", dir)
	}

	_, _ = io.Copy(io.Discard, os.Stdin)
	return os.RemoveAll(dir)
}
