package objectstore

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/route"
)

func TestTypedObjectsHaveSnappyUnlessCompressionIsSet(t *testing.T) {
	for keys, want := range map[string]string{"": "", "compression: none,": "none", "compression: zstd,": "zstd"} {
		spec, _, err := decodeTestRoute("input: {file: {path: in}}\noutput: {object_store: {" + keys + " format: parquet, url: 's3://b/p'}}")
		check(t, err)
		if options := spec.Output.Config.(*Config).partOptions(); options.Format.Compression != want || options.Extension() != "parquet" {
			t.Errorf("%s %+v", keys, options)
		}
	}
}

func TestAnOutputNamedLikeATypedFileKeepsTheDefaultFormat(t *testing.T) {
	for keys, warning := range map[string]string{
		"url: 's3://b/a.parquet'":                 "format: parquet",
		"url: 's3://b/a.avro/?region=x'":          "format: avro",
		"url: 's3://b/a.parquet', format: normal": "",
		"url: 's3://b/parquet'":                   "",
	} {
		spec, _, err := decodeTestRoute("input: {file: {path: in}}\noutput: {object_store: {" + keys + "}}")
		check(t, err)

		config := spec.Output.Config.(*Config)
		extension, remarks := config.partOptions().Extension(), strings.Join(config.Remarks(route.Output), "")
		if extension != "jsonl" || !strings.Contains(remarks, warning) || (remarks == "") != (warning == "") {
			t.Errorf("%s: writes %s, and warns %q", keys, extension, remarks)
		}
	}
}
