package builtin_test

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/goccy/go-yaml"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// The application of mq-bridge saves files with all keys, also those that the user never set.
func TestKeysOfMQBridgeMayBeSetToTheirDefault(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/defaults.json")
	if err != nil {
		t.Fatal(err)
	}

	var defaults map[string]map[string]json.RawMessage
	if err := json.Unmarshal(text, &defaults); err != nil {
		t.Fatal(err)
	}

	routes := map[string][]endpoint{"input: %s": inputs, "input: {static: x}\noutput: %s": outputs}
	for form, examples := range routes {
		for _, example := range examples {
			if _, err := route.DecodeRoute("r", fmt.Sprintf(form, "{"+example.yaml+"}"), builtin.Registry()); err != nil {
				continue // it needs another input
			}

			if _, err := route.DecodeRoute("r", fmt.Sprintf(form, withDefaults(t, example, defaults)), builtin.Registry()); err != nil {
				t.Errorf("%s: %v", example.name, err)
			}
		}
	}
}

// withDefaults returns an endpoint as JSON, with all keys that it lacks.
func withDefaults(t *testing.T, example endpoint, defaults map[string]map[string]json.RawMessage) []byte {
	t.Helper()
	var parsed map[string]any
	if err := yaml.Unmarshal([]byte(example.yaml), &parsed); err != nil {
		t.Fatal(err)
	}

	for name, config := range parsed {
		keys, isMapping := config.(map[string]any)
		for key, value := range defaults[name] {
			if isMapping && keys[key] == nil {
				keys[key] = value
			}
		}
	}

	text, err := json.Marshal(parsed)
	if err != nil {
		t.Fatal(err)
	}

	return text
}
