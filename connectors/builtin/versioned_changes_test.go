package builtin_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestAVersionWithCapturedDeletesIsWarnedAbout(t *testing.T) {
	t.Parallel()
	const (
		capture = `input: {postgres_cdc: {url: "postgres://h/d", publication: p}}`
		table   = `output: {sqlx: {url: "postgres://h/e", table: t, columns: auto, key: id`
	)

	for text, want := range map[string]bool{
		capture + `, ` + table + `, version: n}}`: true,
		capture + `, output: {mongodb: {url: "mongodb://h", database: d, collection: c, format: raw, key: id, version: n}}`: true,
		capture + `, ` + table + `}}`:                                false,
		capture + `, ` + table + `, version: n, on_delete: ignore}}`: false,
		`input: {file: {path: a}}, ` + table + `, version: n}}`:      false,
	} {
		file, err := route.Decode("r.yaml", []byte("{"+text+"}"), builtin.Registry(), route.Options{})
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if strings.Contains(strings.Join(file.Warnings, "\n"), "can't apply a delete") != want {
			t.Errorf("%s: warnings %q", text, file.Warnings)
		}
	}
}
