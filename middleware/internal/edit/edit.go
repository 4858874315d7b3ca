// Package edit has the steps that change some fields of a record and keep the others, such as drop,
// rename, hash and split.
//
// A selection finds fields, a walker rewrites them, and an editor runs that over batches. The editor
// also keeps the description of rows right, with their old values and their keys.
package edit

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"unsafe"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/internal/step/growth"
	"github.com/mqbridge/mqb/internal/step/sparecpu"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

// Types returns the steps of this package.
func Types() []connectors.MiddlewareType {
	return []connectors.MiddlewareType{
		typeOf[dropConfig]("drop"), typeOf[keepConfig]("keep"), typeOf[renameConfig]("rename"), typeOf[setConfig]("set"),
		typeOf[castConfig]("cast"), typeOf[hashConfig]("hash"), typeOf[maskConfig]("mask"), typeOf[replaceConfig]("replace"),
		typeOf[parseConfig]("parse"), typeOf[parseDateConfig]("parse_date"), typeOf[formatDateConfig]("format_date"),
		typeOf[setMetadataConfig]("set_metadata"), typeOf[removeMetadataConfig]("remove_metadata"),
		typeOf[setKeyConfig]("set_key"), typeOf[removeKeyConfig]("remove_key"), typeOf[splitConfig]("split"),
		typeOf[changeColumnsConfig]("change_columns"), typeOf[setTombstoneConfig]("set_tombstone"), typeOf[onTombstoneConfig]("on_tombstone"),
		typeOf[flattenConfig]("flatten"), typeOf[scriptConfig]("script"),
	}
}

// stepConfig is the configuration of a step. It doesn't change after its validation.
type stepConfig interface {
	route.KeyTracer
	capabilities() route.MiddlewareCapabilities
	open(w worker) connectors.Middleware
}

// onlyAdds reports whether a step adds fields without reading any.
func onlyAdds(config any) bool {
	switch c := config.(type) {
	case *setConfig:
		return !capabilitiesOf(c.sources...).ReadsFields
	case *parseConfig:
		return c.From != "" && !capabilitiesOf(c.source).ReadsFields
	}

	return false
}

func typeOf[C any, P interface {
	*C
	stepConfig
}](name string) connectors.MiddlewareType {
	return connectors.MiddlewareType{
		MiddlewareType: route.MiddlewareType{
			Name:      name,
			NewConfig: func() any { return new(C) },
			Capabilities: func(config any) route.MiddlewareCapabilities {
				declared := config.(P).capabilities()
				declared.Pure = true // workers give their warnings through the stage, so each appears once

				return declared
			},
			Input: true, Output: true, Yields: true,
		},
		New: func(config any, site connectors.Site) (connectors.Stage, error) {
			return &stage{
				name: name, config: config.(P), spec: site.Spec, stops: site.OnError == route.OnErrorStop, path: site.Spec.ChangePathAt(config, nil),
				bodiless: jsonfield.Bodiless(onlyAdds(config) && site.HasCallers()),
			}, nil
		},
	}
}

// editCapabilities are those of a step that makes one message of each message.
func editCapabilities(readsFields, varies bool) route.MiddlewareCapabilities {
	return route.MiddlewareCapabilities{Shape: route.ShapeMap, Edits: true, OnDLQ: true, ReplaySame: true, ReadsFields: readsFields, Varies: varies}
}

type stage struct {
	name     string
	config   stepConfig
	spec     *route.Spec
	path     *route.ChangePath // nil unless an output applies changes by key
	stops    bool              // the route stops at a bad record, and reads the later ones again
	bodiless jsonfield.Bodiless
	warned   sync.Map // by subject
}

func (s *stage) Open(ctx context.Context, claim connectors.Claim) (connectors.Middleware, error) {
	return s.config.open(worker{stage: s, log: claim.Log, identity: claim.Identity(), isSpare: sparecpu.IsWorker(ctx)}), nil
}

func (*stage) Close() error { return nil }

// worker is what the middlewares of all steps have in common.
type worker struct {
	growth.Meter
	stage    *stage
	log      *slog.Logger
	identity message.Identity
	isSpare  bool // it doesn't get the first records
}

func (*worker) Close() error { return nil }

// warn logs one warning on a subject for all partitions of the node.
func (w *worker) warn(subject, text string) {
	if _, isRepeat := w.stage.warned.LoadOrStore(subject, true); !isRepeat && w.log != nil {
		w.log.Warn(w.stage.name+": "+text, logging.Surprise, logging.Event)
	}
}

// refuse adds message i to the bad ones, which may be nil so far.
func (w *worker) refuse(bad []connectors.RowError, i int, err error) []connectors.RowError {
	return append(bad, connectors.RowError{Index: i, Err: w.named(err)})
}

func (w *worker) named(err error) error { return fmt.Errorf("%s: %w", w.stage.name, err) }

func rowsError(bad []connectors.RowError) error {
	if bad == nil {
		return nil
	}

	return &connectors.RowsError{Rows: bad}
}

const (
	maxSpareBytes = growth.MaxSpareBytes
	// maxGrowth bounds what a step adds to a batch, and maxRecordGrowth what it makes of one record.
	maxGrowth       = 256 << 20
	maxRecordGrowth = maxGrowth / 2
)

func (w *worker) growthError() error {
	return connectors.Permanent(fmt.Errorf("%s: a batch grows by more than %d MiB", w.stage.name, maxGrowth>>20), "a smaller batch_size")
}

// hasNoFields reports whether message i is a tombstone or a truncate.
func hasNoFields(b *message.Batch, i int) bool {
	return b.Row(i).Op == message.OpTruncate || b.IsTombstone(i)
}

// view returns text as a string without a copy.
func view(text []byte) string { return unsafe.String(unsafe.SliceData(text), len(text)) }
