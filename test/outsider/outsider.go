// Package outsider is an output as another module would write it: with TLS, a secret and the node's
// limits, and without internal packages. Its protocol is lines of text. The client sends its token
// and then each payload, and the server answers each line with "ok" or with what is wrong.
package outsider

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Config has the keys of the output.
type Config struct {
	Address string         `yaml:"address" required:"true" names:"address" doc:"Host and port of the server."`
	Login   route.Secret   `yaml:"login" doc:"The token."`
	File    string         `yaml:"login_file" names:"file" doc:"A file with the token."`
	TLS     connectors.TLS `yaml:"tls" doc:"TLS settings."`
}

// Validate checks the configuration.
func (c *Config) Validate(route.Side) []error {
	errs := c.TLS.Validate()
	refuse := route.NewRefuser(&errs)
	refuse((c.Login == "") == (c.File == ""), "login", "is needed once", "set either login or login_file")
	return errs
}

// Type is the endpoint type "lines".
func Type() connectors.Type {
	return connectors.Type{
		EndpointType: route.EndpointType{
			Name:      "lines",
			NewConfig: func() any { return new(Config) },
			Sink: func(any) route.SinkCapabilities {
				return route.SinkCapabilities{Locality: route.Shared, Why: "the server keeps repeated lines"}
			},
		},
		NewSink: func(config any, site connectors.Site) (connectors.Sink, error) {
			c := config.(*Config)
			return &connectors.ConnectionSink[net.Conn]{
				Connect:    func(ctx context.Context) (net.Conn, error) { return site.Dial(ctx, c.Address, c.TLS) },
				Disconnect: func(conn net.Conn) { _ = conn.Close() },
				OpenWriter: func(ctx context.Context, conn net.Conn, claim connectors.Claim) (connectors.Writer, error) {
					w := &writer{conn: conn, answers: bufio.NewScanner(conn), site: site, claim: claim}
					return w, w.logIn(ctx, c)
				},
			}, nil
		},
	}
}

// writer is a connectors.PlainWriter.
type writer struct {
	conn    net.Conn
	answers *bufio.Scanner
	site    connectors.Site
	claim   connectors.Claim
}

func (w *writer) logIn(ctx context.Context, c *Config) (err error) {
	c.TLS.WarnInsecure(w.claim.Log, "lines")
	token := c.Login
	if c.File != "" {
		if token, err = w.site.ReadSecret(c.File); err != nil {
			return connectors.Permanent(fmt.Errorf("login_file: %w", err), "")
		}
	}

	w.claim.Log.Info("logging in", "token", token)
	return w.send(ctx, []byte(token.Reveal()))
}

// Write implements connectors.PlainWriter.
func (w *writer) Write(ctx context.Context, batch *message.Batch, i, j int) error {
	var refused connectors.RowsError
	for ; i < j; i++ {
		if err := w.claim.Gate(); err != nil {
			return err
		}

		if bytes.ContainsRune(batch.Payload(i), '\n') {
			refused.Add(i, errors.New("the payload has several lines"))
		} else if err := w.send(ctx, batch.Payload(i)); err != nil {
			return err
		}
	}

	return refused.AsError()
}

func (w *writer) send(ctx context.Context, line []byte) error {
	defer context.AfterFunc(ctx, func() { _ = w.conn.Close() })()
	if _, err := fmt.Fprintf(w.conn, "%s\n", line); err != nil {
		return connectors.Connection(err)
	}

	if !w.answers.Scan() {
		return connectors.Connection(errors.Join(errors.New("the server did not answer"), w.answers.Err()))
	}

	if answer := w.answers.Text(); answer != "ok" {
		return w.site.MaskError(connectors.Permanent(fmt.Errorf("the server says: %s", answer), ""))
	}

	return nil
}

// Close implements connectors.Writer.
func (w *writer) Close() error { return w.conn.Close() }
