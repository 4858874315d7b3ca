package mongodb_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

func TestPartitionsAreOnlyForSnapshots(t *testing.T) {
	t.Parallel()
	const endpoint = `{mongodb: {url: "mongodb://h", database: d, `
	for text, want := range map[string]string{
		"input: " + endpoint + "partitions: 2}}":                                         "changes are one ordered stream",
		"input: " + endpoint + "partitions: 2, consume: capture_new}}":                   "changes are one ordered stream",
		"input: " + endpoint + "partitions: 2, consume: consumer}}":                      "set partitions on the route",
		"input: " + endpoint + "partitions: 65, consume: snapshot}}":                     "64",
		"input: {static: x}\noutput: " + endpoint + "partitions: 2, consume: snapshot}}": "is a setting of inputs",
	} {
		if _, err := route.DecodeRoute("orders", text, builtin.Registry()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
