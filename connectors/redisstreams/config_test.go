//go:build servers

package redisstreams_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/redisstreams"
	"github.com/mqbridge/mqb/route"
)

func decodeSide(side route.Side, keys string) (*redisstreams.Config, error) {
	input, output := "redis_streams: {"+keys+"}", `"null": {}`
	if side == route.Output {
		input, output = "static: x", input
	}

	spec, err := route.DecodeRoute("orders", "input: {"+input+"}\noutput: {"+output+"}\n", builtin.Registry())
	if err != nil {
		return nil, err
	}

	if side == route.Output {
		return spec.Output.Config.(*redisstreams.Config), nil
	}

	return spec.Input.Config.(*redisstreams.Config), nil
}

func TestSettingsThatCannotWorkAreRefused(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		side       route.Side
		keys, says string
	}{
		{route.Input, `stream: "s:${payload:a}"`, "is a template"},
		{route.Input, `group: "${metadata:a}"`, "is a template"},
		{route.Input, `headers: {a: b}`, "keys of an output"},
		{route.Output, `headers: {payload: b}`, "fills the field payload itself"},
		{route.Output, `max_destinations: 5`, "needs a template"},
		{route.Output, `sentinel_password: hunter2`, "master_set: missing"},
	} {
		if _, err := decodeSide(c.side, `url: "redis://h", `+c.keys); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %q", c.keys, err, c.says)
		}
	}
}

func TestSettingsWithoutEffectAreNamed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		side       route.Side
		keys, want string
	}{
		{route.Input, `url: "redis://a,b/1?master_set=m&sentinel_password=x&write_timeout=1s", group: g, block_ms: 1`, "[]"},
		{route.Output, `url: "redis://h", maxlen: 5, approx_trim: false`, "[]"},
		{route.Input, `url: "redis://h", maxlen: 5, consumer_name: c`, "[keys without effect on an input: consumer_name, maxlen]"},
		{route.Input, `url: "redis://h", subscriber_mode: true, group: g, redelivery_timeout_ms: 1`, "[keys without effect on an input with subscriber_mode: group, redelivery_timeout_ms]"},
		{route.Output, `url: "redis://h", no_group: true, block_ms: 1`, "[keys without effect on an output: no_group, block_ms]"},
		{route.Output, `url: "rediss://h?skip_verify=true&stream=s"`, "[parameters of url without effect: skip_verify, stream]"},
	} {
		config, err := decodeSide(c.side, c.keys)
		if err != nil {
			t.Fatal(err)
		}

		if got := fmt.Sprint(config.Remarks(c.side)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.keys, got, c.want)
		}
	}
}
