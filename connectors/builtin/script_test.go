package builtin_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/step/codestep"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

const keepingScript = `{script: "def process(msg): return msg"}`

func TestAScriptIsStoredAsItWasWritten(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"win.star": "\ufeffdef process(msg):\r\n    return msg\r\n", "typo.star": "def process(msg):\n    return mgs\n", "empty.star": "", "latin.star": "# \xe4",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	folder := codestep.Beside(filepath.Join(dir, "route.yaml"))
	env := func(name string) (string, bool) {
		if name == "price" {
			return "s3cret", true
		}

		return folder.LookupEnv(name)
	}

	for step, want := range map[string]string{
		`script: {file: win.star}`:                                                                    `code: "def process(msg):\n    return msg\n" name: win.star`,
		`script: "def process(msg): return {'${price}': '${unset}'}"`:                                 `{'${price}': '${unset}'}`,
		`script: {code: "def process(msg): return {'${price}': 1}"}`:                                  `{'${price}': 1}`,
		`script: {file: win.star, params: {key: "${price}", salt: "${secret:env:SALT}", region: eu}}`: `key: "***" region: eu salt: "***"`,
		`set: {script: "${unset}"}`:                                                                   "variable unset is not set",
		`script: "KEY = '${HMAC_KEY}'"`:                                                               "line 1: ${HMAC_KEY} is not replaced in code",
		`script: "\nKEY = '${secret:env:KEY}'"`:                                                       "line 2: ${secret:env:KEY} is not replaced in code",
		`script: {file: typo.star}`:                                                                   "f.yaml:1:29: route f: input.steps[0].script: typo.star: line 2: ",
		`script: {file: none.star}`:                                                                   "no such file",
		`script: {file: empty.star}`:                                                                  "empty.star is empty",
		`script: {file: latin.star}`:                                                                  "is not UTF-8",
		`script: {file: win.star, code: x}`:                                                           "cannot be used together with code",
		`script: win.star`:                                                                            "write script: {file: win.star}",
		`script: {}`:                                                                                  "needs either code or file",
	} {
		file, err := route.Decode("f.yaml", []byte("input: {static: x, steps: [{"+step+"}]}"), builtin.Registry(), route.Options{LookupEnv: env})
		got := ""
		if err != nil {
			got = err.Error()
		} else if stored, err := route.DecodeRoute("f", file.Routes[0].Normalized(), builtin.Registry()); err != nil {
			t.Errorf("%s is stored as an invalid route: %v", step, err)
		} else {
			got = stored.Masked()
		}

		if !strings.Contains(strings.Join(strings.Fields(got), " "), strings.Join(strings.Fields(want), " ")) {
			t.Errorf("%s:\n got %s\nwant %s", step, got, want)
		}
	}
}

func TestAScriptIsRefusedWhereChangesAreApplied(t *testing.T) {
	t.Parallel()
	const (
		changes = `postgres_cdc: {url: "postgres://db/shop", publication: p}`
		topic   = `kafka: {url: "broker:9092", topic: t}`
		table   = `sqlx: {url: "postgres://db/copy", table: t, columns: auto`
		keyed   = table + `, key: id}`
		script  = `, steps: [` + keepingScript + `]`
	)
	for _, c := range []struct {
		input, output string
		isRefused     bool
	}{
		{changes + script, keyed, true},
		{changes, keyed + script, true},
		{changes + script, `redis_keys: {url: "redis://cache", key: "${payload:id}"}`, true},
		{changes + script, topic + `, steps: [debezium]`, true},
		{changes + script, `fanout: [{` + topic + `}, {` + keyed + `}]`, true},
		{topic + script, table + `, key: id, operation: postgres.operation}`, true},
		{topic + `, steps: [debezium, ` + keepingScript + `]`, keyed, true},
		{changes, `fanout: [{` + topic + script + `}, {` + keyed + `}]`, false},
		{changes + script, table + `}`, false},
		{changes, table + `}, steps: [change_columns, ` + keepingScript + `]`, false},
		{topic + script, keyed, false},
	} {
		text := "input: {" + c.input + "}\noutput: {" + c.output + "}"
		if err := decode(text); (err != nil) != c.isRefused || err != nil && !strings.Contains(err.Error(), "applies captured changes") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestATombstoneWithAnOldKeyDeletesNothing(t *testing.T) {
	t.Parallel()
	spec, err := route.DecodeRoute("r", `input: {kafka: {url: "broker:9092", topic: t}, steps: [{script: "def process(msg): return msg.copy(key='new')"}]}
output: {redis_keys: {url: "redis://cache", key: "${message:key}"}}`, builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	stages, err := builtin.Registry().Stages(spec, spec.Input.Middlewares, nil, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	step, _ := stages[0].Open(t.Context(), connectors.Claim{})
	b := message.NewBatch()
	b.Append(nil, 0, 1)
	b.AddText(message.TombstoneKey, "true")

	if err := step.Process(t.Context(), b); err == nil || !strings.Contains(err.Error(), "a tombstone keeps its key") {
		t.Errorf("got %v", err)
	}
}
