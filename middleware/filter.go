package middleware

import (
	"context"
	"log/slog"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/expr"
	"github.com/mqbridge/mqb/internal/step/joined"
	"github.com/mqbridge/mqb/internal/step/steppath"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

func filterType() connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      "filter",
			NewConfig: func() any { return new(FilterConfig) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				filter := config.(*FilterConfig).filter
				return route.MiddlewareCapabilities{Shape: route.ShapeDrop, Drops: true, ReadsFields: true, OnDLQ: true, ReplaySame: true, Varies: filter != nil && filter.Varies(), Pure: true}
			},
			Input: true, Output: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			return filterStage{config.(*FilterConfig), site, site.Spec.ChangePathAt(config, nil), steppath.NewTombstoneWarning(site.Spec, config, "filter")}, nil
		},
	}
}

// FilterConfig configures filter.
type FilterConfig struct {
	Expression string `yaml:"expression" template:"literal" doc:"Keep the messages for which this expression is true."`
	OnError    string `yaml:"on_error" default:"fail" enum:"fail|drop" doc:"If the expression fails for a message. fail: the route's on_error applies. drop: skip the message."`

	filter *route.Filter
}

// Summary implements route.Summarizer.
func (*FilterConfig) Summary() string {
	//advice:none it is the reference of the step
	return "Keeps the messages for which an [expression](expressions.md) is true, for example `filter: country == \"DE\" && amount > 100`. To skip messages for which the expression fails, write `filter: {expression: …, on_error: drop}`.\n\n" +
		"A message does not match if it lacks a field that the expression needs, or if that field is null, a list or an object. " +
		"The payload must be a JSON object, unless the expression reads only metadata, the key or the time. A [tombstone](../routes.md#tombstones) passes unless these rule it out. If the output applies changes by key, a row that stops matching is deleted there, unless the route has `filter_mode: select`."
}

// FromScalar compiles the expression.
func (c *FilterConfig) FromScalar(s string) (err error) {
	c.Expression = s
	c.filter, err = route.CompileFilter(s)
	return err
}

// Validate checks the configuration.
func (c *FilterConfig) Validate(route.Side) []error {
	if c.Expression != "" && c.filter == nil {
		if err := c.FromScalar(c.Expression); err != nil {
			return []error{&route.ConfigError{Field: "expression", Msg: err.Error()}}
		}
	}

	if c.filter == nil {
		return []error{&route.ConfigError{Msg: "needs an expression", Hint: `filter: country == "DE"`}}
	}

	return nil
}

// SelectsBy implements route.RowSelector.
func (c *FilterConfig) SelectsBy() route.Origin {
	if c.filter == nil {
		return route.Origin{}
	}

	return c.filter.Reads()
}

// Condition returns the compiled expression.
func (c *FilterConfig) Condition() *route.Filter { return c.filter }

type filterStage struct {
	config  *FilterConfig
	site    connectors.Site
	path    *route.ChangePath
	warning *steppath.TombstoneWarning
}

func (s filterStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	c := s.config
	c.filter.WarnTo(claim.Log)
	selector := changes.NewSelector(s.path, c.filter.Outcomes, c.SelectsBy(), s.site.Env.Scope, claim.Log).Within(claim)

	return &filter{
		expression: c.filter, selector: selector, rejectsTruncate: s.site.Spec.TruncateFilterAt(c, nil),
		drop: c.OnError == "drop", stop: s.site.OnError == route.OnErrorStop, warning: s.warning, log: claim.Log,
	}, nil
}

func (filterStage) Close() error { return nil }

type filter struct {
	selector        *changes.Selector              // nil unless an output applies changes by key
	rejectsTruncate func(*message.Batch, int) bool // may be nil
	expression      *route.Filter
	warning         *steppath.TombstoneWarning // may be nil
	log             *slog.Logger
	drop            bool // on_error: drop
	// stop is true if the route stops at the first bad record. Later messages are then
	// read again, so they must not count as filtered now (invariant 4).
	stop bool
}

func (m *filter) Process(_ context.Context, b *message.Batch) error {
	var bad connectors.RowsError
	kept := 0
	b.Keep(func(i int) bool {
		if bad.Rows != nil && m.stop {
			return true
		}

		if m.rejectsTruncate != nil && m.rejectsTruncate(b, i) {
			return false
		}

		keep, err := m.expression.Match(b, i)
		if m.drop {
			err = nil
		} else if err != nil && b.IsTombstone(i) && m.expression.UsesPayload() {
			if keep, err = changes.MayHaveMatched(m.expression.Outcomes, b, i), nil; keep {
				m.warning.Warn(m.log)
			}
		}

		if m.selector != nil {
			keep, err = m.selector.Select(b, i, keep, err)
		}

		if err != nil {
			// Keep the bad record for the on_error of the route. Its index is its place
			// after Keep.
			bad.Add(kept, err)
			keep = true
		}

		if keep {
			kept++
		}

		return keep
	})
	return bad.AsError()
}

// JoinedStep implements joined.Joiner.
func (m *filter) JoinedStep() joined.Step {
	if m.selector != nil || m.rejectsTruncate != nil || expr.NeedsBatch(m.expression, nil, nil) {
		return nil
	}

	return m
}

// ProcessRecord implements joined.Step.
func (m *filter) ProcessRecord(record *joined.Record) (stays bool, err error) {
	stays, err = expr.Message{Batch: record.Batch, Index: record.Index, Edited: &record.Object}.Match(m.expression)
	switch {
	case m.drop:
		return stays, nil
	case err != nil && m.stop:
		return false, joined.ErrDeclined
	}

	return stays, err
}

func (*filter) Close() error { return nil }
