package builtin_test

import (
	"context"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/connectors/static"
	"github.com/mqbridge/mqb/route"
)

// inputForms returns the examples of all inputs, and the modes that no example has.
func inputForms() []route.Example {
	examples := []route.Example{
		{YAML: `amqp: {url: "amqp://127.0.0.1", queue: a, subscribe_mode: true}`},
		{YAML: `amqp: {url: "amqp://127.0.0.1", queue: a, no_persistence: true}`},
		{YAML: `file: {path: "-"}`},
		{YAML: `mqtt: {url: "mqtt://127.0.0.1", topic: a, qos: 0}`},
		{YAML: `zeromq: {url: "tcp://127.0.0.1:5555", socket_type: pull}`},
		{YAML: `zeromq: {url: "tcp://127.0.0.1:5555", socket_type: sub}`},
	}
	for _, name := range builtin.Registry().EndpointNames() {
		endpoint, _ := builtin.Registry().Endpoint(name)
		examples = append(examples, endpoint.Inputs...)
	}

	return examples
}

// decodeWithPartitions returns the route of an input with three partitions, and the warning about that key.
func decodeWithPartitions(registry *connectors.Registry, input route.Example) (spec *route.Spec, warning string, err error) {
	output := `"null": {}`
	if input.OtherSide != "" {
		output = input.OtherSide
	}

	file, err := route.Decode("r.yaml", []byte("partitions: 3\ninput: {"+input.YAML+"}\noutput: {"+output+"}\n"), registry, route.Options{})
	if err != nil {
		return nil, "", err
	}

	if at := slices.IndexFunc(file.Warnings, func(w string) bool { return strings.HasPrefix(w, "r.yaml:1:1: partitions: has no effect") }); at >= 0 {
		warning = file.Warnings[at]
	}

	return file.Routes[0], warning, nil
}

func TestEachInputUsesTheKeyPartitionsOrSaysThatItDoesNot(t *testing.T) {
	t.Parallel()
	for _, input := range inputForms() {
		spec, warning, err := decodeWithPartitions(builtin.Registry(), input)
		if err != nil {
			if !strings.Contains(err.Error(), "has partitions of its own") {
				t.Errorf("%s: %v", input.YAML, err)
			}

			continue
		}

		source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1", DataDir: t.TempDir(), Scope: new(connectors.Scope)})
		if err != nil {
			t.Errorf("%s: %v", input.YAML, err)
			continue
		}

		// These inputs know their partitions without a server, and must not call the hosts of their examples.
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		partitions, err := source.Partitions(canceled)
		if err != nil || (len(partitions) == 3) == (warning != "") {
			t.Errorf("%s: %d partitions (%v), and the warning %q", input.YAML, len(partitions), err, warning)
		}

		if err := source.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestAnInputThatDeclaresNothingGetsNoWarningAboutPartitions(t *testing.T) {
	t.Parallel()
	for _, locality := range []route.Locality{route.Shared, route.NodeLocal, route.EveryNode} {
		own := static.Type()
		own.Name, own.URIs = "own", nil
		own.Source = func(any) route.SourceCapabilities { return route.SourceCapabilities{Locality: locality} }
		registry := builtin.Registry().With([]connectors.Type{own}, nil)

		if _, warning, err := decodeWithPartitions(registry, route.Example{YAML: "own: x"}); warning != "" || err != nil {
			t.Errorf("%s: the warning %q, and the error %v", locality, warning, err)
		}
	}
}

func TestTheGuideSaysHowEachInputGetsMorePartitions(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/guides/scale.md")
	if err != nil {
		t.Fatal(err)
	}

	_, section, _ := strings.Cut(string(page), "## Get more partitions")
	section, _, _ = strings.Cut(section, "\n## ")

	advice := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| (`.*) \\| .* \\| (.*) \\|$").FindAllStringSubmatch(section, -1) {
		for _, name := range regexp.MustCompile("`(\\w+)`").FindAllStringSubmatch(row[1], -1) {
			advice[name[1]] += row[2] + "\n"
		}
	}

	usesKey := map[string]bool{}
	for _, input := range inputForms() {
		name, _, _ := strings.Cut(input.YAML, ":")
		_, warning, err := decodeWithPartitions(builtin.Registry(), input)
		usesKey[name] = usesKey[name] || err == nil && warning == ""
	}

	for name, uses := range usesKey {
		if advice[name] == "" {
			t.Errorf("%s has no row", name)
		} else if strings.Contains(advice[name], "the route's `partitions`") != uses {
			t.Errorf("%s uses the route's key: %t, but its rows say:\n%s", name, uses, advice[name])
		}
	}
}
