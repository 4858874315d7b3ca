package file

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/file/internal/filesink"
	"github.com/mqbridge/mqb/connectors/file/internal/filesource"
	"github.com/mqbridge/mqb/connectors/internal/disk"
	"github.com/mqbridge/mqb/connectors/internal/fileconfig"
	"github.com/mqbridge/mqb/connectors/parts"
	"github.com/mqbridge/mqb/route"
)

// Config is the endpoint's configuration, as source or as sink. docs/reference/generated/connectors/file.md lists its keys.
type Config = fileconfig.Config

// CSVConfig says how to read and write csv.
type CSVConfig = fileconfig.CSVConfig

// MultilineConfig says which lines of a log are one record.
type MultilineConfig = fileconfig.MultilineConfig

// EncryptionConfig holds the keys of encrypted files.
type EncryptionConfig = fileconfig.EncryptionConfig

// CompleteURI sets the keys that the name of a file implies, for endpoints that have the keys of "file".
func CompleteURI(uri *route.URIConfig, name string) { fileconfig.CompleteURI(uri, name) }

// sinkCapabilities returns what the sink guarantees with this configuration.
func sinkCapabilities(c *Config) route.SinkCapabilities {
	switch {
	case disk.IsStream(c.Path):
		return route.SinkCapabilities{
			Locality: route.NodeLocal,
			Why:      "output to a pipe or to standard output cannot be undone or read back",
			Raise:    "a path that is a file",
		}
	case c.NameBy == "source_position":
		return parts.Capabilities(route.NodeLocal)
	case c.Fsync == "off":
		return route.SinkCapabilities{
			Repeat: route.RepeatByTruncation, Locality: route.NodeLocal,
			Why:   "with fsync: off, a crash of the machine may lose committed records",
			Raise: "fsync: batch",
		}
	}

	return route.SinkCapabilities{
		Repeat: route.RepeatByTruncation, Durable: true, Locality: route.NodeLocal,
		Why: "the file's length is committed with the position, and the next run cuts off everything after it",
	}
}

// sourceCapabilities says what can be read again. Other nodes can read the files too if the route
// has shared_storage. Files that are deleted at their end still have durable positions, because
// nobody needs a deleted file again.
func sourceCapabilities(c *Config) route.SourceCapabilities {
	isBackup, timeHint := c.ContentFormat().Faithful, ""
	if isBackup {
		timeHint = fileconfig.BackupFolderHint
	}

	if disk.IsPipe(c.Path) {
		return route.SourceCapabilities{
			EndsItself: true, LagInBytes: true, Locality: route.NodeLocal, Faithful: isBackup, IgnoresPartitions: "a pipe has one reader",
			Why: "a pipe is read once, so records that a crash loses cannot be read again",
		}
	}

	return route.SourceCapabilities{
		StableIdentity: true, Resume: route.ResumeAtPosition, NumberedPosition: true, Previewable: true, Consumes: fileconfig.TakesFiles(c),
		StartsAtEnd: c.StartsAtEnd(), EndsItself: true, LagInBytes: true, Locality: route.NodeLocal, Faithful: isBackup, TimeHint: timeHint,
	}
}

// Type is the endpoint type "file".
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "file",
			NewConfig: func() any { return new(Config) },

			Inputs: []route.Example{
				{YAML: `file: {path: "/in/*.csv", format: csv}`},
				{Title: "standard input or a pipe", YAML: `file: {path: "-", format: raw}`},
			},
			Outputs: []route.Example{
				{Title: "parts", YAML: `file: {path: /out, name_by: source_position, format: raw}`},
				{Title: "one file", YAML: `file: {path: /out/all.jsonl, format: raw}`},
			},

			Source: func(config any) route.SourceCapabilities { return sourceCapabilities(config.(*Config)) },
			Sink: func(config any) route.SinkCapabilities {
				capabilities := sinkCapabilities(config.(*Config))
				capabilities.OneWriter, capabilities.Transient = true, config.(*Config).Stdout()
				capabilities.Typed, capabilities.Faithful = config.(*Config).IsTyped(), config.(*Config).ContentFormat().Faithful
				return capabilities
			},

			CompleteURI: completeURI,
			URIs:        []route.URI{{Scheme: "file", Host: "path", Path: "path"}},
		},
		Manual:    connectors.Manual{Guide: "files.md"},
		NewSource: filesource.New,
		NewSink:   filesink.New,
	}
}

// completeURI sets the format from the file extension, unless the URI sets it. A destination that
// ends in a slash is a directory of parts.
func completeURI(uri *route.URIConfig) {
	if name, ok := uri.Get("path"); ok {
		CompleteURI(uri, name)
	}
}
