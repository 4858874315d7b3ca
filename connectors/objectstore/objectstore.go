// Package objectstore writes objects to S3 or a compatible store.
package objectstore

import (
	"cmp"
	"fmt"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/codec"
	"github.com/mqbridge/mqb/internal/crypt"
	dial "github.com/mqbridge/mqb/internal/dial/s3"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint "object_store".
type Config struct {
	URL           string            `yaml:"url" names:"url" required:"true" doc:"s3://bucket/prefix. For a store other than AWS, add ?endpoint=https://host:port. Credentials can be in the URL, or in the environment."`
	Format        string            `yaml:"format" default:"normal" doc:"As for file: normal, json, raw or csv."`
	Compression   string            `yaml:"compression" default:"none" enum:"none|gzip|zstd|lz4" doc:"How the objects are compressed."`
	Encryption    *EncryptionConfig `yaml:"encryption" doc:"Encrypts or decrypts the objects. Their names end with .enc. Compression comes before encryption."`
	NameBy        string            `yaml:"name_by" default:"auto" enum:"auto|write_time|source_position" doc:"write_time (auto): each batch becomes an object with a name of its own. source_position: objects are named after their records and created only if absent, so each record is in one of them."`
	Idempotency   bool              `yaml:"idempotency" doc:"true turns name_by: auto into source_position."`
	DatePartition bool              `yaml:"date_partition" default:"true" doc:"With write_time: put objects under a date prefix, such as 2026/12/31/."`
	DateStyle     string            `yaml:"date_partition_style" default:"nested" enum:"nested|hive" doc:"hive writes year=2026/month=12/day=31/."`
	CSV           format.CSVConfig  `yaml:"csv" doc:"How to write csv."`
}

// EncryptionConfig holds the keys of encrypted objects.
type EncryptionConfig = crypt.Config

// Remarks warns about keys with which the route can't start.
func (c *Config) Remarks(route.Side) []string { return c.Encryption.Remarks() }

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Writes objects to S3 or a compatible store. With `name_by: source_position`, a part ends as for `file` (see the route's `roll`), " +
		"and each record is in one part. An unfinished part is kept in the node's temporary directory."
}

// IsRaw tells the decoder that payloads are written without escapes.
func (c *Config) IsRaw() bool { return c.Format == format.Raw }

// IsCSV tells transform that the order of fields matters.
func (c *Config) IsCSV() bool { return c.Format == format.CSV }

// partOptions returns the keys that describe the content of objects.
func (c *Config) partOptions() parts.Options {
	return parts.Options{Sink: "object_store", Format: format.Config{Format: c.Format, CSV: &c.CSV}, Codec: cmp.Or(codec.Codec(c.Compression), codec.None)}
}

// Validate reports every mistake in the endpoint, and applies Idempotency.
func (c *Config) Validate(side route.Side) []error {
	if c.Idempotency && c.NameBy == "auto" {
		c.NameBy = "source_position"
	}

	errs := append(c.partOptions().Format.Validate(side), c.Encryption.Validate()...)
	if _, err := dial.Parse(c.URL); err != nil {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: err.Error(), Hint: "s3://bucket/prefix"})
	}

	return errs
}

// Type is the endpoint type "object_store".
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "object_store",
			NewConfig: func() any { return new(Config) },
			Outputs: []route.Example{
				{Title: "parts", YAML: `object_store: {url: "s3://b/p", name_by: source_position}`},
				{Title: "`write_time`", YAML: `object_store: {url: "s3://b/p"}`},
			},
			Sink: func(config any) route.SinkCapabilities {
				if config.(*Config).NameBy == "source_position" {
					return parts.Capabilities(route.Shared)
				}

				return route.SinkCapabilities{
					Durable: true, OneWriter: true, Locality: route.Shared,
					Why: "a repeated batch becomes another object", Raise: "name_by: source_position",
				}
			},
			URIs: []route.URI{{Scheme: "s3", Driver: true}},
			Reserved: []string{
				"checkpoint_store", "cursor_id", "delimiter", "extension", "fsync=*", "fsync_interval_ms=*",
				"max_object_bytes", "on_decode_error=skip", "polling_interval_ms=1000",
			},
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			c := config.(*Config)
			keys, err := c.Encryption.Keys()
			if err != nil {
				return nil, fmt.Errorf("object_store: %w", err)
			}

			objects := &sink{config: c, spec: site.Spec, options: c.partOptions()}
			objects.options.Keys, objects.options.Layout = keys, crypt.Object
			objects.bucket.Open = objects.openBucket
			return objects, nil
		},
	}
}

// directoryOf returns the prefix for objects of a day.
func (c *Config) directoryOf(day time.Time) string {
	switch {
	case !c.DatePartition:
		return ""
	case c.DateStyle == "hive":
		return day.Format("year=2006/month=01/day=02/")
	}

	return day.Format("2006/01/02/")
}
