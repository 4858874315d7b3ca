package middleware

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/middleware/internal/schema"
	"github.com/mqbridge/mqb/route"
)

// plainPath is a path in a mapping that could be mistaken for a text, as in source: webshop. If it
// was meant as one, every record would lack the field without notice.
type plainPath struct {
	key, text string
	// isSettled: a record had the field, or the warning was given. All workers share it.
	isSettled atomic.Bool
}

// newPlainPath returns nil if text is clearly a path or a template.
func newPlainPath(key, text string) *plainPath {
	if strings.HasPrefix(text, "$") || strings.Contains(text, "${") {
		return nil
	}

	return &plainPath{key: key, text: route.MaskValue(key, text)}
}

// observe warns if the first record lacks the field.
func (p *plainPath) observe(isFound bool, log *slog.Logger) {
	if p == nil || p.isSettled.Load() || p.isSettled.Swap(true) || isFound || log == nil {
		return
	}

	const warning = "transform: %s is left out: the first record has no field %s (for a constant, write {default: %[2]s}; for an optional field, $.%[2]s)"
	log.Warn(fmt.Sprintf(warning, p.key, p.text), logging.Surprise)
}

// transformStage gives each worker the log of its run.
type transformStage struct {
	config   *TransformConfig
	schema   *schema.Schema
	stop     bool
	bodiless jsonfield.Bodiless
	path     *route.ChangePath
}

func (s transformStage) Open(_ context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	s.config.expression.WarnTo(claim.Log)
	t := newTransform(s.config, s.schema, s.stop)
	t.bodiless, t.path, t.inputs = s.bodiless, s.path, changes.NewInputCheck(s.path, s.config)
	if t.mapping != nil {
		t.mapping.log = claim.Log
	}

	return changes.TrackKeys(t, s.config, s.path), nil
}

func (transformStage) Close() error { return nil }
