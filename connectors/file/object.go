package file

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/internal/records"
)

// Object is a file that is stored elsewhere and never changes, such as an object in a bucket.
type Object = records.Object

// ObjectPlace is where a record begins in an object.
type ObjectPlace = records.ObjectPlace

// ObjectReader reads one object. Only one goroutine may use it.
type ObjectReader = records.ObjectReader

// ObjectDecoder reads the records of objects, as the input "file" reads those of files. It serves one
// run, and one object at a time.
type ObjectDecoder = records.ObjectDecoder

// NewObjectDecoder returns a decoder with the settings of config that describe content.
func NewObjectDecoder(config *Config, claim connectors.Claim) (*ObjectDecoder, error) {
	return records.NewObjectDecoder(config, claim)
}
