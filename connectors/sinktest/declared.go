package sinktest

import (
	"sync"
	"testing"

	"github.com/mqbridge/mqb/connectors"
)

// declarations has the last argument of Declare for each running test.
var declarations sync.Map

// Declare tells the suite what the type of a sink declares. Call it in Subject.Open, where the
// configuration is at hand. The suite then checks the sink and its writers against it.
//
//	sinktest.Declare(t, Type().DeclaredOutput(config, connectors.LegOut))
func Declare(t testing.TB, declared connectors.Declared) {
	if _, replaced := declarations.Swap(t, declared); !replaced {
		t.Cleanup(func() { declarations.Delete(t) })
	}
}

func (r *rig) checkDeclared(opened connectors.Opened) {
	r.Helper()
	if declared, ok := declarations.Load(r.T); ok {
		if err := declared.(connectors.Declared).CheckExactly(opened); err != nil {
			r.Error(err)
		}
	}
}
