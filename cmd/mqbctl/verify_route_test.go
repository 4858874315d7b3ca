package main

import (
	"strings"
	"testing"
)

// None of these connects.
func TestVerifyRefusesWhatItCantProve(t *testing.T) {
	t.Parallel()
	const input, output = `input: {kafka: {url: "127.0.0.1:1", topic: a}`, `output: {kafka: {url: "127.0.0.1:1", topic: b`
	const mirror = "faithful_copy: true, " + input + "}, " + output
	for _, c := range []struct{ route, flags, want string }{
		{input + "}, " + output + "}}", "", "it has no faithful_copy"},
		{"faithful_copy: true, " + input + ", steps: [{filter: 'n > 1'}]}, " + output + "}}", "", "its step filter may change or drop records"},
		{mirror + ", partition_key: k}}", "", "partition_key changes"},
		{strings.Replace(mirror, "topic: a", "topic: [a, c]", 1) + "}}", "", "don't each have one Kafka topic"},
		{"faithful_copy: true, " + input + `}, output: {nats: {url: "nats://127.0.0.1:1", subject: s, stream: s}}`, "", "only Kafka and its backups"},
		{mirror + "}}", "--backup-only", "it has no backup"},
		{mirror + "}}", "--repair", "--repair is for two databases"},
		{mirror + "}}", "--memory=1MiB", "at least 24MiB"},
	} {
		args := append([]string{"verify", writeFile(t, "r.yaml", "r: {"+c.route+"}")}, strings.Fields(c.flags)...)
		if r := mqbctl(t, "", args...); r.code == 0 || !strings.Contains(r.err, c.want) {
			t.Errorf("%s %s: want %q, got %+v", c.route, c.flags, c.want, r)
		}
	}

	for args, want := range map[string]string{
		"sqlite://a sqlite://b --quick": "--quick is for a route",
		"sqlite://a":                    "needs 2 arguments for databases",
		"mirror --memory=1GiB":          "--memory needs a FILE",
	} {
		if r := mqbctl(t, "", append([]string{"verify"}, strings.Fields(args)...)...); r.code != 2 || !strings.Contains(r.err, want) {
			t.Errorf("%s: want %q, got %+v", args, want, r)
		}
	}
}
