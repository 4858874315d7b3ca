package main

import (
	"context"
	"fmt"
	"os"
	"testing"
)

// program implements testing.TB, so that a program can use the test harness. runCleanups ends the
// "test".
type program struct {
	testing.TB // nil, since the harness uses only the methods below
	ctx        context.Context
	cleanups   []func()
}

func (p *program) Helper()                  {}
func (p *program) Context() context.Context { return p.ctx }
func (p *program) Name() string             { return "bench" }
func (p *program) Failed() bool             { return false }
func (p *program) Cleanup(f func())         { p.cleanups = append(p.cleanups, f) }
func (p *program) Log(args ...any)          { fmt.Fprintln(os.Stderr, args...) }
func (p *program) Logf(f string, a ...any)  { fmt.Fprintf(os.Stderr, f+"\n", a...) }
func (p *program) Fatal(args ...any)        { panic(fmt.Sprint(args...)) }
func (p *program) Fatalf(f string, a ...any) {
	panic(fmt.Sprintf(f, a...))
}

func (p *program) TempDir() string {
	dir, err := os.MkdirTemp("", "mqb-bench-")
	if err != nil {
		p.Fatal(err)
	}

	p.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func (p *program) runCleanups() {
	for i := len(p.cleanups) - 1; i >= 0; i-- {
		p.cleanups[i]()
	}
}
