// Package lines is a complete connector that uses only public packages. Add it to a program with
// mqb.Advanced(lines.Type()).
//
// Its system is made up: a server that keeps a log of short lines, and answers each line that it gets.
// A writer sends its token and then payloads, and gets "ok" for each. A reader sends "read TOKEN" and
// then line numbers, and gets "line PAYLOAD", "end" or "gone". Any other answer says what is wrong.
package lines

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/route"
)

// Config has the keys of the endpoint. The tag names subjects a key to the operator's limits.
type Config struct {
	Address string         `yaml:"address" required:"true" names:"address" doc:"Host and port of the server."`
	Login   route.Secret   `yaml:"login" doc:"The token."`
	File    string         `yaml:"login_file" names:"file" doc:"A file with the token."`
	TLS     connectors.TLS `yaml:"tls" doc:"TLS settings."`
}

var _ route.Validator = (*Config)(nil)

// Validate checks what the tags can't.
func (c *Config) Validate(route.Side) []error {
	errs := c.TLS.Validate()
	refuse := route.NewRefuser(&errs)
	refuse((c.Login == "") == (c.File == ""), "login", "is needed once", "set either login or login_file")
	return errs
}

// Type is the endpoint type "lines". mqb infers the guarantee of a route from its capabilities.
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "lines",
			NewConfig: func() any { return new(Config) },
			Source: func(any) route.SourceCapabilities {
				return route.SourceCapabilities{Resume: route.ResumeAtPosition, StableIdentity: true, NumberedPosition: true, EndsItself: true, Locality: route.Shared}
			},
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Durable: true, Locality: route.Shared, Why: "the server keeps repeated lines"}
			},
		},
		NewSource: func(config any, site connectors.Site) (connectors.Source, error) {
			return source{client{config.(*Config), site}}, nil
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			return newSink(client{config.(*Config), site}), nil
		},
	}
}
