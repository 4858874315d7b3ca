package objectstore

import (
	"errors"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/azure"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/blob"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/folder"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/gcs"
	"github.com/mqbridge/mqb/connectors/objectstore/internal/s3store"
	"github.com/mqbridge/mqb/route"
)

// storeKind is a kind of store, with the schemes that mq-bridge accepts for it.
type storeKind struct {
	schemes []string
	example string
	parse   func(raw string) (blob.Location, error)
}

var storeKinds = []storeKind{
	{[]string{"s3", "s3a"}, "s3://bucket/prefix", s3store.Parse},
	{[]string{"gs", "gcs"}, "gs://bucket/prefix", gcs.Parse},
	{[]string{"az", "azure", "adl", "abfs", "abfss", "https"}, "az://container/prefix?account=name", azure.Parse},
	{[]string{"file"}, "file:///directory", folder.Parse},
}

var unknownStore = storeKind{
	example: "s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory",
	parse: func(string) (blob.Location, error) {
		return blob.Location{}, errors.New("is not the URL of a known store")
	},
}

func kindOf(raw string) storeKind {
	scheme, _, _ := strings.Cut(raw, ":")
	for _, kind := range storeKinds {
		if slices.Contains(kind.schemes, scheme) && (scheme != "https" || azure.IsAccountURL(raw)) {
			return kind
		}
	}

	return unknownStore
}

// parseLocation reads the URL of any store. Errors contain no secrets.
func parseLocation(raw string) (blob.Location, error) { return kindOf(raw).parse(raw) }

// storeURIs returns the schemes of a command line. There, file and https are other endpoints.
func storeURIs() (uris []route.URI) {
	for _, kind := range storeKinds {
		for _, scheme := range kind.schemes {
			if scheme != "file" && scheme != "https" {
				uris = append(uris, route.URI{Scheme: scheme, Driver: true})
			}
		}
	}

	return uris
}

// locality says which nodes can reach the store.
func (c *Config) locality() route.Locality {
	if at, _ := parseLocation(c.URL); at.IsLocal {
		return route.NodeLocal
	}

	return route.Shared
}
