package builtin_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestTheKeyOfHMACIsNotShown(t *testing.T) {
	t.Parallel()
	const text = `
input:
  file: {path: a}
  steps:
    - aggregate: {consistency: single_writer, key: "${payload:id}", expression: "{n: 1}", output: '{sig: hmac("md5", "s3cret", "a")}', into: totals}
output:
  switch:
    when:
      - {if: 'sig == hmac("sha256", "s3cret", id)', to: {file: {path: b}}}
      - {if: 'token == "plain"', to: {file: {path: c}}}
`

	file, err := route.Decode("r.yaml", []byte(text), builtin.Registry(), route.Options{})
	if err != nil {
		t.Fatal(err)
	}

	spec := file.Routes[0]
	for _, shown := range []string{spec.Masked(), spec.Outline(), fmt.Sprint(route.Infer(spec, builtin.Registry()).Branches)} {
		if strings.Contains(shown, "s3cret") || !strings.Contains(shown, "hmac(") || !strings.Contains(shown, "plain") {
			t.Errorf("got %s", shown)
		}
	}
}
