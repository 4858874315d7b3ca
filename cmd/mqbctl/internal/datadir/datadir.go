// Package datadir manages the directory in which mqbctl run and copy keep their state.
package datadir

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/catalog"
	"github.com/mqbridge/mqb/cluster/host"
	"github.com/mqbridge/mqb/connectors/builtin"
)

// Open opens the state that run or copy left in dir.
func Open(dir string) (*catalog.Catalog, func(), error) {
	return host.OpenCatalog(host.Config{Registry: builtin.Registry(), DataDir: cmp.Or(dir, "."), Log: slog.New(slog.DiscardHandler)})
}

// HasState reports whether a run or a copy has left state in dir.
func HasState(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, "raft", "raft.db"))
	return err == nil
}

// CheckState refuses a directory without state.
func CheckState(dir string) error {
	if HasState(dir) {
		return nil
	}

	return &api.Error{
		Message: dir + " has no state of mqbctl run or copy", Code: api.CodeNotFound,
		Hint: "use the --data-dir of the run; the default was .mqb in its working directory",
	}
}

// Default is the state directory, relative to the working directory.
const Default = ".mqb"
