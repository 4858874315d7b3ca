//go:build servers

package nats_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/nats"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestGuarantees(t *testing.T) {
	t.Parallel()
	const (
		stream  = `nats: {url: h, stream: s}`
		core    = `nats: {url: h, subject: s, no_jetstream: true}`
		kafka   = `kafka: {url: h, topic: t, group_id: g}`
		table   = `sqlx: {url: "postgres://h/d", table: t}`
		parts   = `file: {path: /out, name_by: source_position, format: raw}`
		plain   = `nats: {url: h, stream: o, subject: o.a}`
		keyed   = `nats: {url: h, stream: o, subject: o.a, deduplicate: true, duplicate_window: 1h}`
		publish = `nats: {url: h, subject: o.a, no_jetstream: true}`
		request = `nats: {url: h, subject: o.a, no_jetstream: true, request_reply: true}`
	)
	for _, c := range []struct {
		input, output string
		want          route.Guarantee
	}{
		{stream, table, route.ExactlyOnce},
		{`nats: {url: h, stream: s, subscriber_mode: true, shared: false}`, `nats: {url: h, subject: o.a, delayed_ack: true}`, route.AtLeastOnce},
		{stream, parts, route.ExactlyOnce},
		{stream, plain, route.AtLeastOnce},
		{stream, keyed, route.EffectivelyOnce},
		{kafka, keyed, route.EffectivelyOnce},
		{stream, publish, route.AtMostOnce},
		{core, table, route.AtMostOnce},
		{stream, request, route.AtLeastOnce},
		{request, table, route.AtLeastOnce},
		{core, keyed, route.AtMostOnce},
	} {
		inferred := route.Infer(decode(t, c.input, c.output), builtin.Registry())
		if inferred.Guarantee != c.want {
			t.Errorf("%s to %s: %s, want %s", c.input, c.output, inferred.Guarantee, c.want)
		}

		if c.output == keyed && c.want == route.EffectivelyOnce && inferred.Legs[0].Window != "1h0m0s" {
			t.Errorf("%s to %s: window %q", c.input, c.output, inferred.Legs[0].Window)
		}
	}
}

func TestMistakesAreFoundBeforeTheRouteRuns(t *testing.T) {
	t.Parallel()
	for output, want := range map[string]string{
		`{url: "nats://h:1,nats://h:x", stream: s, subject: a}`:              "url: not a list of servers",
		`{url: "nats://hunter2@h", stream: s, subject: a}`:                   "url: has a token",
		`{url: h, subject: a}`:                                               "",
		`{url: h, stream: a.b, subject: a}`:                                  "stream: a name has no spaces",
		`{url: h, subject: a, consumer: c, subscriber_mode: true}`:           "subscriber_mode: the readers of a consumer",
		`{url: h, subject: a, deliver_policy: last_per_subject}`:             "set consumer and subject",
		`{url: h, subject: "a.${payload:b | raw}", headers: {k: v}}`:         "",
		`{url: h, subject: "a.*.${payload:b}"}`:                              `must not contain "*"`,
		`{url: h, subject: a, stream: "${payload:b}"}`:                       "is a template",
		`{url: h, subject: a, max_destinations: 5}`:                          "max_destinations: only a template",
		`{url: h, subject: a, headers: {"a b": c}}`:                          "not a header name",
		`{url: h, subject: a, headers: {Nats-Msg-Id: c}, deduplicate: true}`: "set Nats-Msg-Id themselves",
		`{url: h, subject: a, domain: d, no_jetstream: true}`:                "domain: only JetStream",
		`{url: h, subject: a, domain: a.b}`:                                  "domain: a name has no",
		`{url: h, subject: a, nkey_seed: hunter2, credentials_file: f}`:      "there is credentials_file too",
		`{url: "nats://u:hunter2@h", subject: a, nkey_file: f}`:              "would replace the NKey",
		`{url: h, stream: s}`:                                                "subject: missing",
		`{url: h, stream: s, subject: "a.*"}`:                                "subject: an output cannot publish to a wildcard",
		`{url: h, subject: a, no_jetstream: true, deduplicate: true}`:        "deduplicate: only JetStream",
		`{url: h, stream: s, subject: a, token: hunter2, username: mqb}`:     "token: there is a username too",
		`{url: h, stream: s, subject: a, request_reply: true}`:               "request_reply: a stream does not pass on answers (set no_jetstream: true)",
		`{url: "nats://mqb:hunter2@h:1/%", stream: s, subject: a}`:           "url: not a list of servers",
		`{url: h, stream: s, subject: a, tls: {key_file: k}}`:                "tls.cert_file: missing",
		`{url: "nats://mqb:x@h:1, tls://[::1]:2", stream: s, subject: a}`:    "",
	} {
		_, err := route.DecodeRoute("orders", "input: {static: x}\noutput: {nats: "+output+"}\n", builtin.Registry())
		switch {
		case want == "" && err != nil, want != "" && err == nil:
			t.Errorf("%s: %v", output, err)
		case err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")):
			t.Errorf("%s: %v, want %q", output, err, want)
		}
	}
}

func TestAnInputRefusesTheSettingsOfTemplates(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{`subject: "a.${payload:b}"`: "is a template", `subject: a, headers: {k: v}`: "only an output"} {
		if _, err := route.DecodeRoute("orders", "input: {nats: {url: h, "+keys+"}}\n", builtin.Registry()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", keys, err, want)
		}
	}
}

func TestSettingsWithoutAnEffectAreNamed(t *testing.T) {
	t.Parallel()
	const keys = `nats: {url: h, subject: a, deliver_policy: new, deduplicate: true, request_timeout_ms: 5}`
	config := decode(t, keys, `"null": {}`).Input.Config.(*nats.Config)
	for side, want := range map[route.Side]string{route.Input: "request_timeout_ms deduplicate", route.Output: "request_timeout_ms deliver_policy"} {
		var names []string
		for _, remark := range config.Remarks(side) {
			names = append(names, strings.Fields(remark)[0])
		}

		if got := strings.Join(names, " "); got != want {
			t.Errorf("%v: %q, want %q", side, got, want)
		}
	}
}

func TestACopyNamesServerAndSubjectInItsURI(t *testing.T) {
	t.Parallel()
	spec, err := route.Copy{Source: "nats://mqb:x@h:4222/orders.new?stream=orders", Destination: "null:"}.Spec(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	if c := spec.Input.Config.(*nats.Config); c.URL != "nats://mqb:x@h:4222" || c.Subject != "orders.new" || c.Stream != "orders" {
		t.Errorf("%+v", c)
	}
}

// The rules hold for every server of the list, and for the address behind a name.
func TestTheAccessRulesOfTheNodeHoldForEveryServer(t *testing.T) {
	t.Parallel()
	rules, err := access.New(access.Options{Egress: []string{"10.0.0.0/8"}})
	if err != nil {
		t.Fatal(err)
	}

	registry := builtin.Registry().WithAccess(rules)
	source := func(url string) (connectors.Source, error) {
		spec, err := route.DecodeRoute("orders", "input: {nats: {url: \""+url+"\", stream: s}}\n", registry)
		if err != nil {
			return nil, err
		}

		return registry.Source(spec, connectors.Env{})
	}

	if _, err := source("nats://10.0.0.1:4222, nats://10.0.0.2:4222"); err != nil {
		t.Error(err)
	}

	if _, err := source("nats://10.0.0.1:4222, nats://192.0.2.1:4222"); err == nil || !strings.Contains(err.Error(), "192.0.2.1") {
		t.Errorf("%v", err)
	}

	local, err := source(strings.Replace(harness.NATS(t).URL(), "127.0.0.1", "localhost", 1))
	if err != nil {
		t.Fatal(err)
	}

	defer local.Close()
	if err := local.Check(t.Context()); connectors.Classify(err) != connectors.ClassPermanent || !strings.Contains(err.Error(), "--egress") {
		t.Errorf("%v", err)
	}
}
