package mysql

import dial "github.com/mqbridge/mqb/internal/db/mysql"

// Options are the settings of a pool of connections. For its fields, see [dial.Options].
type Options = dial.Options
