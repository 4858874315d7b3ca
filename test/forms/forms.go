// Package forms lists the forms of all endpoints, and what mqb claims for a pair of them. A form is
// one of the examples of an endpoint's type, such as kafka with transactions.
package forms

import (
	"strings"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// Form is an example of an endpoint.
type Form struct {
	Type string
	route.Example
}

// Name returns Markdown, such as "`mongodb`, replica set".
func (f Form) Name() string {
	if f.Title == "" {
		return "`" + f.Type + "`"
	}

	return "`" + f.Type + "`, " + f.Title
}

// Inputs returns the forms of all inputs.
func Inputs() []Form {
	return examples(func(t route.EndpointType) []route.Example { return t.Inputs })
}

// Outputs returns the forms of all outputs. Composed outputs are left out, since their legs decide.
func Outputs() []Form {
	return examples(func(t route.EndpointType) []route.Example { return t.Outputs })
}

func examples(side func(route.EndpointType) []route.Example) (forms []Form) {
	registry := builtin.Registry()
	for _, name := range registry.EndpointNames() {
		endpoint, _ := registry.Endpoint(name)
		if _, composed := endpoint.NewConfig().(route.Composed); composed {
			continue
		}

		for _, example := range side(endpoint) {
			// A type that runs only with itself, such as sync, is in no pair.
			if !strings.HasPrefix(example.OtherSide, name+":") {
				forms = append(forms, Form{name, example})
			}
		}
	}

	return forms
}

// Decode returns the route between two endpoints, each written like the YAML of a form.
func Decode(input, output string) (*route.Spec, error) {
	return route.DecodeRoute("r", "input: {"+input+"}\noutput: {"+output+"}\n", builtin.Registry())
}

// Claim returns the guarantee of the route between two endpoints, or "" if mqb refuses it.
func Claim(input, output string) route.Guarantee {
	spec, err := Decode(input, output)
	if err != nil {
		return ""
	}

	return route.Infer(spec, builtin.Registry()).Guarantee
}

// Source returns the capabilities of an input. It panics if the input is invalid.
func Source(input string) route.SourceCapabilities {
	spec := mustDecode(input, `"null": {}`)
	endpoint, _ := builtin.Registry().Endpoint(spec.Input.Type)
	return endpoint.Source(spec.Input.Config)
}

// Sink returns the capabilities of an output. It panics if the output is invalid.
func Sink(output string) route.SinkCapabilities {
	return route.OutputCapabilities(mustDecode("static: x", output), builtin.Registry())
}

func mustDecode(input, output string) *route.Spec {
	spec, err := Decode(input, output)
	if err != nil {
		panic(err)
	}

	return spec
}
