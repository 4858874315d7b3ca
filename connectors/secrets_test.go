package connectors_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// Anybody can compute a placeholder, so data that was encrypted with one would be open.
func TestNothingIsOpenedWithThePlaceholderOfASecret(t *testing.T) {
	registry, key := builtin.Registry(), filepath.Join(t.TempDir(), "key")
	spec, err := route.DecodeRoute("r", `{input: {static: x}, output: {"null": , middlewares: [{encryption: {key: "${secret:file:`+key+`}"}}]}}`, registry)
	if err != nil {
		t.Fatal(err)
	}

	if _, err := registry.Stages(spec, spec.Output.Middlewares, nil, connectors.Env{}); !errors.Is(err, route.ErrSecretsNotRead) {
		t.Errorf("middlewares: %v", err)
	}

	if _, err := registry.DeadLetterSink(spec.Output, spec, connectors.Env{}); !errors.Is(err, route.ErrSecretsNotRead) {
		t.Errorf("dlq: %v", err)
	}

	if _, err := registry.Sink(spec, spec.Outputs()[0], connectors.Env{}); !errors.Is(err, os.ErrNotExist) || connectors.Classify(err) != connectors.ClassPermanent {
		t.Errorf("output without the file: %v", err)
	}

	if err := os.WriteFile(key, []byte("too-short"), 0o600); err != nil {
		t.Fatal(err)
	}

	filled, err := connectors.WithSecrets(spec)
	if err == nil {
		_, err = registry.Stages(filled, filled.Output.Middlewares, nil, connectors.Env{})
	}

	if err == nil || !strings.Contains(err.Error(), "key") || strings.Contains(err.Error(), "too-short") {
		t.Errorf("an invalid key: %v", err)
	}
}
