package fileconfig

import (
	"path"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/security/crypt"
	"github.com/mqbridge/mqb/internal/typed/container"
	"github.com/mqbridge/mqb/route"
)

// CompleteURI sets the keys that the name of a file implies, for endpoints that have the keys of "file".
func CompleteURI(uri *route.URIConfig, name string) {
	if _, isEncrypted := uri.Get("encryption.key"); isEncrypted {
		name = strings.TrimSuffix(name, crypt.Extension)
	}

	name = strings.ToLower(name)
	if slices.Contains([]string{".gz", ".zst", ".lz4"}, path.Ext(name)) {
		name = strings.TrimSuffix(name, path.Ext(name))
	}

	extension := path.Ext(name)
	_, joinsLines := uri.Get("multiline.first_line")
	switch {
	case extension == ".csv" || extension == ".tsv":
		uri.SetDefault("format", "csv")
	case container.OfPath(name) != "":
		uri.SetDefault("format", string(container.OfPath(name)))
	case uri.DeadLetters:
		uri.SetDefault("format", "json")
	case uri.Side == route.Output || joinsLines || extension == ".jsonl" || extension == ".ndjson":
		uri.SetDefault("format", "raw")
	default:
		uri.SetDefault("format", "auto")
	}

	if uri.Side == route.Input && HasJSONExtension(name) {
		uri.SetDefault("encoding", "utf-8") // JSON is text, so its lines are checked
	}

	if format, _ := uri.Get("format"); format == "csv" {
		completeCSV(uri, extension)
	}

	if uri.Side == route.Output && strings.HasSuffix(name, "/") {
		uri.SetDefault("name_by", "source_position")
	}
}

// completeCSV lets an input detect its separator.
func completeCSV(uri *route.URIConfig, extension string) {
	switch _, setsHeader := uri.Get("csv.header"); {
	case extension == ".tsv":
		uri.SetDefault("csv.separator", "tab")
	case uri.Side == route.Input && !setsHeader:
		uri.SetDefault("csv.separator", "auto")
	}

	if uri.Strict {
		uri.SetDefault("csv.on_mismatch", "fail")
	}
}
