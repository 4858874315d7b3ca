package api

import (
	"fmt"
	"runtime/debug"
)

// catchPanic turns a panic into an error, and must be deferred. The console and the count of dead letters run
// connectors in goroutines that net/http doesn't protect. Only the log gets the value, since it may quote a record.
func (s *Server) catchPanic(err *error) {
	if value := recover(); value != nil {
		s.cfg.Log.Error("request ended by a panic", "error", value, "stack", string(debug.Stack()))
		*err = fmt.Errorf("internal error: see the log of node %s", s.cfg.Node)
	}
}
