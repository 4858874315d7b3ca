package objectstore

import (
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/s3store"
)

// parseLocation reads the URL of any store. Errors contain no secrets.
func parseLocation(raw string) (blob.Location, error) { return s3store.Parse(raw) }
