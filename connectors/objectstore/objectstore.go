package objectstore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/format"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/internal/lib/compress"
	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/route"
)

// Config is the configuration of the endpoint "object_store".
type Config struct {
	URL           string            `yaml:"url" names:"url" required:"true" doc:"s3://bucket/prefix, gs://bucket/prefix, az://container/prefix?account=name or file:///directory. An input may also name one object, or a pattern such as logs/**/*.csv. For a compatible store or an emulator, add ?endpoint=https://host:port. [Credentials](../../../guides/object-stores.md#connect) can be in the URL, or in the environment."`
	Format        string            `yaml:"format" default:"normal" doc:"As for file: normal, json, raw, csv, parquet or avro. Inputs also have strict_json and auto."`
	Compression   string            `yaml:"compression" default:"none" enum:"none|gzip|zstd|lz4|snappy" doc:"How the objects are compressed. With none, an input goes by the extension of each key (.gz, .zst, .lz4). With parquet and avro it is the codec inside the file, and snappy unless this key is set."`
	Encryption    *EncryptionConfig `yaml:"encryption" doc:"Encrypts or decrypts the objects. Their names end with .enc. Compression comes before encryption. mq-bridge can decrypt such objects up to 4 MiB. mqb reads mq-bridge's objects up to a sixteenth of --memory, but that limit is between 8 and 128 MiB."`
	NameBy        string            `yaml:"name_by" default:"auto" enum:"auto|write_time|source_position" doc:"source_position: objects are named after their records and created only if absent, so each record is in one of them. write_time: each batch becomes an object with a name of its own. auto: by position if the input and the route allow it, otherwise write_time; mqbctl explain says which."`
	Idempotency   bool              `yaml:"idempotency" doc:"true turns name_by: auto into source_position."`
	DatePartition bool              `yaml:"date_partition" default:"true" doc:"Put objects under a date prefix in UTC, such as 2026/12/31/. With name_by: source_position, only if this key is set."`
	DateStyle     string            `yaml:"date_partition_style" default:"nested" enum:"nested|hive" doc:"hive writes year=2026/month=12/day=31/."`
	CSV           format.CSVConfig  `yaml:"csv" doc:"How to read and write csv."`
	format.SchemaConfig
	InputConfig
	parts.FolderConfig

	naming naming
	// These keys are set, perhaps to their defaults.
	hasFormat, hasCompression bool
	// isFaithful means that the objects are a backup.
	isFaithful bool
	// silence replaces the time limit of requests in tests.
	silence time.Duration
}

var (
	_ route.BlankLineReporter = (*Config)(nil)
	_ route.CSVReporter       = (*Config)(nil)
	_ route.KeyNoter          = (*Config)(nil)
	_ route.LoopDetector      = (*Config)(nil)
	_ route.NotationReporter  = (*Config)(nil)
	_ route.RawReporter       = (*Config)(nil)
)

// EncryptionConfig holds the keys of encrypted objects.
type EncryptionConfig = crypt.Config

// SystemTitle names the store for people.
func (c *Config) SystemTitle() string {
	scheme, _, _ := strings.Cut(c.URL, "://")
	return map[string]string{"s3": "S3", "gs": "Google Cloud Storage", "az": "Azure Blob Storage"}[scheme]
}

// Remarks warns about keys with which the route can't start, and settings without an effect.
func (c *Config) Remarks(side route.Side) []string {
	if side == route.Input {
		return append(c.Encryption.Remarks(), c.inputRemarks()...)
	}

	return slices.Concat(c.Encryption.Remarks(), c.namingRemarks(), c.formatRemarks())
}

// Summary implements route.Summarizer.
func (*Config) Summary() string {
	return "Reads and writes objects in S3, Google Cloud Storage, Azure Blob Storage or a local folder. An input [follows a prefix](../../../guides/object-stores.md#read-objects), and reads each object like a file. " +
		"With positional names, a part ends as for `file` (see the route's `roll`), " +
		"and each record is in one part. An unfinished part is kept in the node's temporary directory.\n\n" +
		"These variables of the node apply besides those for [credentials](../../../guides/object-stores.md#connect):\n\n" +
		"| Variable | Meaning |\n" +
		"|---|---|\n" +
		"| `GOOGLE_BASE_URL`, `AZURE_STORAGE_ENDPOINT` | another server |\n" +
		"| `GOOGLE_SKIP_SIGNATURE=true`, `AZURE_SKIP_SIGNATURE=true` | send no credentials |\n" +
		"| `GOOGLE_SERVICE_ACCOUNT_PATH` | the same as `GOOGLE_SERVICE_ACCOUNT` |\n" +
		"| `AZURE_STORAGE_ACCOUNT_NAME` | the account, if the URL names none |\n" +
		"| `AZURE_STORAGE_USE_EMULATOR=true` | use Azurite |\n" +
		"| `AZURE_USE_AZURE_CLI=true` | use `az login`, and no managed identity |\n" +
		"| `AZURE_CLIENT_ID` alone | choose a managed identity |\n\n" +
		"mq-bridge's other names that begin with `AZURE_` work too, except those for time-outs, proxies, `AZURE_MSI_ENDPOINT` and Fabric's token service. The " +
		"key, SAS and endpoint of one account aren't used for a URL that names another. You can paste a SAS as the query of the URL.\n\n" +
		"Each upload to a cloud has a checksum. A default retention of the bucket also locks the test objects under `.mqb-probe/`, less than 1 MB for each " +
		"start of a node. If `TMPDIR` isn't writable, `name_by: auto` on Linux keeps up to three parts of each partition in memory, outside of `--memory`.\n\n" +
		"In a folder, an input follows links to files, but not to directories. A killed node may leave a hidden file `.spool-upload-…`, which a later upload " +
		"removes after an hour."
}

// IsRaw tells the decoder that payloads are written without escapes.
func (c *Config) IsRaw() bool { return c.Format == format.Raw }

// IsCSV tells transform that the order of fields matters.
func (c *Config) IsCSV() bool { return c.Format == format.CSV }

// partOptions returns the keys that describe the content of objects.
func (c *Config) partOptions() parts.Options {
	content := format.Config{Format: c.Format, CSV: &c.CSV, Compression: c.givenCompression(), Schema: &c.SchemaConfig, Faithful: c.isFaithful}
	options := parts.Options{Sink: "object_store", Format: content, Codec: compress.None}
	if !content.IsTyped() {
		options.Codec = cmp.Or(compress.Codec(c.Compression), compress.None)
	}

	return options
}

// Validate reports every mistake in the endpoint, and applies Idempotency.
func (c *Config) Validate(side route.Side) []error {
	if destination.RefuseTemplate("url", c.URL) != nil { // its error would show the secret
		return []error{&route.ConfigError{Field: "url", Msg: "is a template, which this setting doesn't take", Hint: "use a fixed prefix, or several outputs with switch"}}
	}

	if side == route.Input {
		return append(c.validateInput(), c.checkFolders(side)...)
	}

	if c.Idempotency && c.NameBy == nameAuto {
		c.NameBy = nameByPosition
	}

	errs := append(c.partOptions().Format.Validate(side), c.Encryption.Validate()...)
	errs = append(errs, c.refuseInputKeys()...)
	errs = append(errs, c.checkFolders(side)...)
	if _, err := parseLocation(c.URL); err != nil {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: err.Error(), Hint: kindOf(c.URL).example})
	}

	return errs
}

// Type is the endpoint type "object_store".
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "object_store",
			Title:     "object store",
			NewConfig: func() any { return new(Config) },
			Inputs:    []route.Example{{YAML: `object_store: {url: "s3://b/in"}`}},
			Outputs: []route.Example{
				{Title: "parts", YAML: `object_store: {url: "s3://b/p", name_by: source_position}`},
				{Title: "`write_time`", YAML: `object_store: {url: "s3://b/p", name_by: write_time}`},
			},
			Source: inputCapabilities,
			Sink: func(config any) route.SinkCapabilities {
				capabilities := config.(*Config).sinkCapabilities()
				capabilities.Typed, capabilities.Faithful = config.(*Config).isTyped(), config.(*Config).isFaithful
				return capabilities
			},
			URIs:        storeURIs(),
			CompleteURI: completeInputURI,
			Reserved:    []string{"checkpoint_store", "extension", "fsync=*", "fsync_interval_ms=*"},
		},
		Manual: connectors.Manual{
			Guide:         "object-stores.md",
			TestedAgainst: "stand-ins, not against the clouds: versitygw 1.8 for S3, fake-gcs-server 1.56 for Google, and Azurite 3.35 for Azure. Token services and hierarchical namespaces are small stand-ins that follow the documentation",
		},
		NewSource: newSource,
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			c := config.(*Config)
			keys, err := c.Encryption.Keys()
			if err != nil {
				return nil, fmt.Errorf("object_store: %w", err)
			}

			objects := &sink{config: c, spec: site.Spec, options: c.partOptions(), written: sourceOfOutput(c, site.Spec)}
			objects.options.Keys, objects.options.Layout, objects.options.Scope = keys, crypt.Object, site.Env.Scope
			objects.options.Format = objects.options.Format.ForOutput(site)
			objects.bucket.Open = objects.openBucket
			return objects, nil
		},
		Diagnose: diagnose,
	}
}
