package mongodb

import (
	dial "github.com/mqbridge/mqb/internal/db/mongodb"
	"github.com/mqbridge/mqb/route"
)

// Config is a parsed mongodb:// URL. For its fields and methods, see [dial.Config].
type Config = dial.Config

// ParseURL reads a URL for New. rules may be nil.
func ParseURL(url string, rules *route.Access) (*Config, error) { return dial.Parse(url, rules) }
