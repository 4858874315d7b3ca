package connectors_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

type (
	plainReader struct{ connectors.Reader }
	callReader  struct{ connectors.CallReader }
	plainWriter struct{ connectors.PlainWriter }
	txWriter    struct{ connectors.TxWriter }
	// readerWrapper has none of the optional methods of its reader.
	readerWrapper struct{ connectors.Reader }
	// passer is a middleware that does nothing.
	passer struct{}
)

func (w readerWrapper) Unwrap() connectors.Reader { return w.Reader }

func (passer) Process(context.Context, *message.Batch) error { return nil }
func (passer) Close() error                                  { return nil }

func TestEachCapabilityNeedsItsInterface(t *testing.T) {
	t.Parallel()
	output := func(sink route.SinkCapabilities) connectors.Declared {
		return connectors.Declared{Type: "own", Sink: sink}
	}
	callers := connectors.Declared{Type: "own", Source: route.SourceCapabilities{Callers: true}}
	holds := connectors.Declared{Type: "own", Middleware: route.MiddlewareCapabilities{Shape: route.ShapeHold}}
	transactional := output(route.SinkCapabilities{Repeat: route.RepeatByTransaction})
	plain := connectors.Opened{Writer: plainWriter{}}

	for _, c := range []struct {
		declared            connectors.Declared
		wrong, right        connectors.Opened
		capability, missing string
	}{
		{callers, connectors.Opened{Reader: readerWrapper{plainReader{}}}, connectors.Opened{Reader: readerWrapper{readerWrapper{callReader{}}}}, "Callers", "CallReader"},
		{transactional, connectors.Opened{Sink: connectors.OpenFunc(nil)}, connectors.Opened{Sink: struct{ connectors.TxSink }{}}, "RepeatByTransaction", "TxSink"},
		{transactional, plain, connectors.Opened{Writer: txWriter{}}, "RepeatByTransaction", "TxWriter"},
		{output(route.SinkCapabilities{Repeat: route.RepeatByTransaction, Load: true}), connectors.Opened{Writer: txWriter{}}, connectors.Opened{Writer: struct{ connectors.LoadWriter }{}}, "Load", "LoadWriter"},
		{output(route.SinkCapabilities{Repeat: route.RepeatByName}), plain, connectors.Opened{Writer: struct{ connectors.PartWriter }{}}, "RepeatByName", "PartWriter"},
		{output(route.SinkCapabilities{Repeat: route.RepeatByTruncation}), plain, connectors.Opened{Writer: struct{ connectors.StatefulWriter }{}}, "RepeatByTruncation", "StatefulWriter"},
		{output(route.SinkCapabilities{Answers: true}), plain, connectors.Opened{Writer: struct{ connectors.ReplyWriter }{}}, "Answers", "ReplyWriter"},
		{output(route.SinkCapabilities{Replies: true}), plain, connectors.Opened{Writer: struct{ connectors.ReplyWriter }{}}, "Replies", "ReplyWriter"},
		{holds, connectors.Opened{Middleware: passer{}}, connectors.Opened{Middleware: struct{ connectors.Holder }{}}, "ShapeHold", "Holder"},
	} {
		err := c.declared.Check(c.wrong)
		if text := fmt.Sprint(err); connectors.Classify(err) != connectors.ClassPermanent ||
			!strings.Contains(text, "own declares "+c.capability) || !strings.Contains(text, "not a connectors."+c.missing) {
			t.Errorf("%s without %s: %v", c.capability, c.missing, err)
		}

		if err := c.declared.CheckExactly(c.right); err != nil {
			t.Errorf("%s with %s: %v", c.capability, c.missing, err)
		}
	}
}

func TestATypeThatDeclaresTooLittleRunsButFailsItsTests(t *testing.T) {
	t.Parallel()
	declared, opened := connectors.Declared{Type: "own"}, connectors.Opened{Writer: txWriter{}}
	if err := declared.Check(opened); err != nil {
		t.Error(err)
	}

	if err := declared.CheckExactly(opened); err == nil || !strings.Contains(err.Error(), "doesn't declare RepeatByTransaction") {
		t.Errorf("got %v", err)
	}
}

func TestARegistryRefusesTypesThatContradictThemselves(t *testing.T) {
	t.Parallel()
	config := func() any { return new(struct{}) }
	source := func(any) route.SourceCapabilities { return route.SourceCapabilities{} }
	sink := func(any) route.SinkCapabilities { return route.SinkCapabilities{} }
	newSink := func(any, connectors.Site) (connectors.Sink, error) { return connectors.OpenFunc(nil), nil }
	refusal := func(register func([]connectors.Type, []connectors.MiddlewareType) *connectors.Registry, endpoints []connectors.Type, middlewares ...connectors.MiddlewareType) (text string) {
		defer func() { text, _ = recover().(string) }()
		register(endpoints, middlewares)
		return ""
	}

	with := connectors.NewRegistry(nil, nil).With
	for _, c := range []struct {
		endpoint connectors.Type
		want     string
		isHalf   bool
	}{
		{connectors.Type{EndpointType: route.EndpointType{NewConfig: config, Sink: sink}}, "declares Sink, but has no NewSink", true},
		{connectors.Type{EndpointType: route.EndpointType{NewConfig: config}, NewSink: newSink}, "declares neither Source nor Sink", true},
		{connectors.Type{EndpointType: route.EndpointType{NewConfig: config, Source: source, Sink: sink}, NewSink: newSink}, "declares Source, but has no NewSource", false},
		{connectors.Type{EndpointType: route.EndpointType{Sink: sink}, NewSink: newSink}, "has no NewConfig", false},
	} {
		c.endpoint.Name = "own"
		if got := refusal(with, []connectors.Type{c.endpoint}); got != `connectors: endpoint "own" `+c.want {
			t.Errorf("With: got %q, want %q", got, c.want)
		}

		if got := refusal(connectors.NewRegistry, []connectors.Type{c.endpoint}); (got == "") != c.isHalf {
			t.Errorf("NewRegistry with a type that %s: got %q", c.want, got)
		}
	}

	step := connectors.MiddlewareType{MiddlewareType: route.MiddlewareType{Name: "own", NewConfig: config, Input: true}}
	if got := refusal(with, nil, step); got != `connectors: step "own" has no Capabilities` {
		t.Errorf("got %q", got)
	}
}

func TestAStageIsCheckedAgainstItsDeclaration(t *testing.T) {
	t.Parallel()
	open := func(capabilities route.MiddlewareCapabilities, build func(any, connectors.Site) (connectors.Stage, error)) error {
		registry := connectors.NewRegistry(nil, []connectors.MiddlewareType{{New: build, MiddlewareType: route.MiddlewareType{
			Name: "own", NewConfig: func() any { return new(struct{}) }, Input: true,
			Capabilities: func(any) route.MiddlewareCapabilities { return capabilities },
		}}})
		stages, err := registry.Stages(&route.Spec{}, []route.Middleware{{Type: "own"}}, nil, connectors.Env{})
		if len(stages) > 0 {
			_, err = stages[0].Open(t.Context(), connectors.Claim{})
		}

		return err
	}

	err := open(route.MiddlewareCapabilities{Shape: route.ShapeHold}, func(any, connectors.Site) (connectors.Stage, error) {
		return connectors.StageFunc(func() connectors.Middleware { return passer{} }), nil
	})
	if err == nil || !strings.Contains(err.Error(), "own declares ShapeHold") {
		t.Errorf("a middleware that can't hold: %v", err)
	}

	if err := open(route.MiddlewareCapabilities{SetsID: true}, nil); err == nil || !strings.Contains(err.Error(), "own declares SetsID") {
		t.Errorf("a middleware without a stage: %v", err)
	}
}
