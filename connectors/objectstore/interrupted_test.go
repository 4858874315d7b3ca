//go:build servers

package objectstore

import (
	"errors"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"syscall"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/internal/dial/watchdog"
)

// remoteTests are for the stores that are reached over HTTP.
var remoteTests = storeTests{
	"cut listing": testCutListing,
	"hang-up": func(t *testing.T, store testStore) {
		testInterruptedUpload(t, store, func(http.ResponseWriter) { panic(http.ErrAbortHandler) })
	},
	"hang-up behind a proxy": func(t *testing.T, store testStore) {
		testInterruptedUpload(t, store, func(w http.ResponseWriter) { w.WriteHeader(http.StatusBadGateway) })
	},
}

func testInterruptedUpload(t *testing.T, store testStore, interrupt func(http.ResponseWriter)) {
	t.Parallel() // the clients pause between their attempts
	direct := store.newPrefix(t)
	direct.write("taken", "first")
	p := direct.through(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if isUpload(r) {
			interrupt(w)
		} else {
			store.ServeHTTP(w, r)
		}
	})

	expectIs(t, p.create("taken", "second"), fs.ErrExist)

	for what, err := range map[string]error{
		"a new object":  p.create("free", "second"),
		"a replacement": p.put(t.Context(), blob.Upload{Key: "taken", Content: blob.Bytes([]byte("second"))}),
	} {
		if err == nil || errors.Is(err, fs.ErrExist) || connectors.Classify(p.Classify(err)) != connectors.ClassConnection {
			t.Errorf("%s: got %v, want an outage", what, err)
		}
	}

	p.expectContent("first")
}

// A look for the object would only double the wait.
func TestAStoreThatIsAwayHasNotHungUp(t *testing.T) {
	for err, want := range map[error]bool{
		&net.OpError{Op: "write", Err: syscall.ECONNRESET}:  true,
		&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}: false,
		watchdog.SilenceError{}:                             false,
	} {
		if got := blob.IsHangUp(&url.Error{Op: "Put", Err: err}); got != want {
			t.Errorf("%v: got %t", err, got)
		}
	}
}
