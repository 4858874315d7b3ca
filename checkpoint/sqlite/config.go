package sqlite

import (
	dial "github.com/mqbridge/mqb/internal/db/sqlite"
	"github.com/mqbridge/mqb/route"
)

// Config names a database file and the options for it. For its methods, see [dial.Config].
type Config = dial.Config

// FileConfig returns the Config of the database at an absolute path, for OpenWith. The file is
// created if it is missing. rules may be nil.
func FileConfig(path string, rules *route.Access) *Config {
	return dial.File(path, dial.Options{LockTimeout: LockTimeout, Access: rules})
}
