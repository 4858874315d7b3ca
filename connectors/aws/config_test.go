//go:build servers

package aws_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/aws"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/runs"
)

const (
	account = "https://sqs.us-east-1.amazonaws.com/123456789012/"
	topic   = "arn:aws:sns:us-east-1:123456789012:events"
)

func TestGuarantees(t *testing.T) {
	t.Parallel()
	const (
		standard = `aws: {queue_url: "` + account + `a"}`
		ordered  = `aws: {queue_url: "` + account + `a.fifo"}`
		kafka    = `kafka: {url: h, topic: t, group_id: g}`
	)
	for _, c := range []struct {
		input, output, says string
		want                route.Guarantee
	}{
		{standard, `aws: {topic_arn: "` + topic + `"}`, "a FIFO queue or topic", route.AtLeastOnce},
		{kafka, standard, "a FIFO queue or topic", route.AtLeastOnce},
		{kafka, ordered, "Repeats are absorbed within: 5m0s", route.EffectivelyOnce},
		{standard, ordered, "As long as: crashes don't return a message more often", route.EffectivelyOnce},
		{standard, `aws: {topic_arn: "` + topic + `.fifo"}`, "within: 5m0s", route.EffectivelyOnce},
		{`mqtt: {url: h, topic: t}`, ordered, "with another id", route.AtLeastOnce},
		{`mqtt: {url: h, topic: t}`, with(ordered, `message_deduplication_id: "${payload:id}"`), "within: 5m0s", route.EffectivelyOnce},
		{standard, with(ordered, `message_deduplication_id: "${payload:id}"`), "As long as: different messages have different values", route.EffectivelyOnce},
		{standard, `sqlx: {url: "postgres://h/d", table: t}`, "__mqb_inbox", route.ExactlyOnce},
	} {
		inferred := route.Infer(runs.Decode(t, c.input, c.output), builtin.Registry())
		if said := strings.Join(inferred.Lines(), "\n"); inferred.Guarantee != c.want || !strings.Contains(said, c.says) {
			t.Errorf("%s to %s: %s, want %s and %q:\n%s", c.input, c.output, inferred.Guarantee, c.want, c.says, said)
		}
	}
}

func TestMistakesAreFoundBeforeTheRouteRuns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ input, output, want string }{
		{`{queue_url: orders}`, "", "queue_url: not an address"},
		{`{topic_arn: "` + topic + `"}`, "", "topic_arn: is for outputs"},
		{`{region: eu-west-1}`, "", "queue_url: missing"},
		{`{queue_url: "` + account + `a", max_messages: 11}`, "", "max_messages"},
		{`{queue_url: "` + account + `a", wait_time_seconds: 21}`, "", "wait_time_seconds"},
		{"", `{queue_url: "` + account + `a", topic_arn: "` + topic + `"}`, "can't be combined"},
		{"", `{topic_arn: events}`, "topic_arn: not a topic"},
		{"", `{queue_url: "` + account + `a", access_key: hunter2}`, "access_key: needs secret_key"},
		{"", `{queue_url: "` + account + `a", session_token: hunter2}`, "session_token: needs access_key"},
		{"", `{queue_url: "` + account + `a", endpoint_url: "localhost:4566"}`, "endpoint_url: not an address"},
		{"", `{queue_url: "` + account + `a", message_group_id: "${payload:a"}`, "message_group_id"},
		{`{queue_url: "` + account + `${payload:q}"}`, "", "queue_url: is a template"},
		{`{queue_url: "` + account + `a", headers: {a: b}}`, "", "headers: is for outputs"},
		{"", `{queue_url: "https://${payload:host}/1/a"}`, "queue_url: not an address"},
		{"", `{queue_url: "https://sqs.us-east-1.amazonaws.com/${payload:account}/a"}`, "only the name of the queue"},
		{"", `{queue_url: "` + account + `${payload:q}/a"}`, "only the name of the queue"},
		{"", `{topic_arn: "arn:aws:sns:us-east-1:${payload:account}:a"}`, "only the name of the topic"},
		{"", `{topic_arn: "` + topic + `-${payload:t}", max_destinations: 5}`, ""},
		{"", `{topic_arn: "` + topic + `", max_destinations: 5}`, "max_destinations: needs a template"},
		{"", `{topic_arn: "` + topic + `", region: "${payload:r}"}`, "region: is a template"},
		{"", `{topic_arn: "` + topic + `", message_deduplication_id: "${payload:id}"}`, "needs a FIFO queue or topic"},
		{"", `{topic_arn: "` + topic + `.fifo", message_deduplication_id: id}`, "is the same for all messages"},
		{"", `{topic_arn: "` + topic + `", headers: {AWS.trace: a}}`, "not the name of an attribute"},
		{`{queue_url: "` + account + `a"}`, `{topic_arn: "` + topic + `"}`, ""},
	} {
		input, output := "static: x", `"null": {}`
		if c.input != "" {
			input = "aws: " + c.input
		}

		if c.output != "" {
			output = "aws: " + c.output
		}

		_, err := route.DecodeRoute("orders", "input: {"+input+"}\noutput: {"+output+"}\n", builtin.Registry())
		switch {
		case c.want == "" && err != nil, c.want != "" && err == nil:
			t.Errorf("%s to %s: %v", input, output, err)
		case err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hunter2")):
			t.Errorf("%s to %s: %v, want %q", input, output, err, c.want)
		}
	}
}

func TestACopyNamesAQueueOrATopicInItsURI(t *testing.T) {
	t.Parallel()
	for uri, want := range map[string]string{
		"sqs://sqs.us-east-1.amazonaws.com/123456789012/a": "sqs.us-east-1.amazonaws.com/123456789012/a",
		"sqs:" + account + "a?wait_time_seconds=1":         account + "a",
		"aws:?queue_url=" + account + "a":                  account + "a",
	} {
		spec, err := route.Copy{Source: uri, Destination: "sns:" + topic}.Spec(builtin.Registry())
		if err != nil {
			t.Errorf("%s: %v", uri, err)
			continue
		}

		if got := spec.Input.Config.(*aws.Config).QueueURL; got != want {
			t.Errorf("%s reads %s", uri, got)
		}

		if got := spec.Outputs()[0].Endpoint.Config.(*aws.Config).TopicARN; got != topic {
			t.Errorf("writes to %s", got)
		}
	}
}

// Hazard: a route without credentials of its own sends the identity of the node to any server.
func TestAServerThatARouteNamesDoesNotGetTheIdentityOfTheNode(t *testing.T) {
	t.Parallel()
	rules, err := access.New(access.Options{})
	if err != nil {
		t.Fatal(err)
	}

	registry := builtin.Registry().WithAccess(rules)
	spec, err := route.DecodeRoute("orders", `input: {aws: {queue_url: "http://127.0.0.1:1/1/a"}}`, registry)
	if err != nil {
		t.Fatal(err)
	}

	source, err := registry.Source(spec, connectors.Env{})
	if err != nil {
		t.Fatal(err)
	}

	if err := source.Check(t.Context()); !access.IsDenied(err) || !strings.Contains(err.Error(), "set access_key and secret_key") {
		t.Error(err)
	}
}
