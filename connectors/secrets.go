package connectors

import (
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/route"
)

// WithSecrets is route.Spec.WithSecrets with a permanent error. Registry.Source and Registry.Sink call it
// themselves. Stages and the other sinks take parts of a spec, which must come from its result.
func WithSecrets(spec *route.Spec) (*route.Spec, error) {
	filled, err := spec.WithSecrets()
	if err != nil {
		return nil, Permanent(err, "provide the secret on this node")
	}

	return filled, nil
}

// legWithSecrets returns a spec and one of its outputs with the values of their secrets.
func legWithSecrets(spec *route.Spec, leg route.OutputLeg) (*route.Spec, route.OutputLeg, error) {
	if spec == nil || !spec.NeedsSecrets() {
		return spec, leg, nil
	}

	at := slices.IndexFunc(spec.Outputs(), func(other route.OutputLeg) bool { return other.Endpoint == leg.Endpoint })
	if at < 0 {
		return nil, leg, checkSecretsRead(spec)
	}

	filled, err := WithSecrets(spec)
	if err != nil {
		return nil, leg, err
	}

	return filled, filled.Outputs()[at], nil
}

// checkSecretsRead makes sure that a placeholder is never used as a password or an encryption key.
func checkSecretsRead(spec *route.Spec) error {
	if spec != nil && spec.NeedsSecrets() {
		return Permanent(fmt.Errorf("route %s: %w", spec.Name, route.ErrSecretsNotRead), "")
	}

	return nil
}
