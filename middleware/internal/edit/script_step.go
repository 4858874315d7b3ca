package edit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/script"
	"github.com/mqbridge/mqb/route"
)

// scripter is the middleware of script. A single result keeps the ids of its message, and several get those of a split.
type scripter struct {
	worker
	config *scriptConfig
	ids    elementIDs
	rows   scriptRows
	out    *message.Batch
	meta   []script.Field // of the current message, if the script uses it
	text   []byte
}

// Process implements connectors.Middleware. A bad record stays as it was.
func (s *scripter) Process(ctx context.Context, b *message.Batch) error {
	runner := s.config.runners.take()
	defer s.config.runners.release(runner)

	return s.expand(b, &s.out, func(b *message.Batch, i int) error {
		if hasNoFields(b, i) {
			return s.passOn(b, i)
		}

		err := s.config.runners.run(ctx, runner, s.load(b, i), func(results []script.Message) error { return s.addResults(b, i, results) })
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("script %w: %w", errInterrupted, ctx.Err())
		}

		return s.config.named(err)
	})
}

// passOn keeps a tombstone or a truncate, which the script doesn't see.
func (s *scripter) passOn(b *message.Batch, i int) error {
	if b.IsTombstone(i) && s.config.program.MaySetKey() {
		const problem = "a tombstone keeps its key, so it doesn't delete the records to which the script gave another (use set_key instead, or on_tombstone before the script)"
		if s.stage.path != nil {
			return errors.New(problem)
		}

		s.warn("tombstone", problem)
	}

	s.out.AppendFrom(b, i)

	return nil
}

func (s *scripter) load(b *message.Batch, i int) script.Message {
	s.meta = s.meta[:0]
	if s.config.program.UsesMeta() {
		for j := range b.MetaLen(i) {
			name, value := b.MetaAt(i, j)
			s.meta = append(s.meta, script.Field{Name: view(name), Value: view(value)})
		}
	}

	millis, hasTime := b.Time(i)

	return script.Message{Payload: b.Payload(i), Key: b.Key(i), Meta: s.meta, Time: millis, HasTime: hasTime, Table: b.Row(i).Table}
}

func (s *scripter) addResults(b *message.Batch, i int, results []script.Message) error {
	if len(results) > 1<<indexBits {
		return fmt.Errorf("it returns more than %d messages", 1<<indexBits)
	}

	s.ids.begin(b, i)
	source, before := b.Msg(i), s.out.Bytes()

	for index, result := range results {
		start := len(s.out.Arena)
		s.out.Arena = append(s.out.Arena, result.Payload...)
		if bytes.IndexByte(result.Payload, '\n') >= 0 && jsontext.Valid(result.Payload) {
			s.out.Arena = oneLine(s.out.Arena, start)
		}

		s.out.Add(start, len(s.out.Arena)-start, source.Ordinal, source.Next)
		s.out.SetKey(result.Key)
		s.out.CopyTime(b, i)
		s.rows.describe(s.out, b, i, result.Typed)

		if err := cmp.Or(checkPoints(b, i, result), s.addMetadata(b, i, result.Meta, index, len(results) > 1)); err != nil {
			return err
		}

		if s.out.Bytes()-before+index*messageOverhead > maxRecordGrowth {
			return fmt.Errorf("its results need more than %d MiB", maxRecordGrowth>>20)
		}
	}

	return nil
}

// isOwnMetadata reports whether mqb relies on a name. A script can read such metadata, but not change or remove it.
func isOwnMetadata(name string) bool {
	return strings.HasPrefix(name, "mqb.") || name == route.MessageIDKey
}

// addMetadata gives the last result its metadata.
func (s *scripter) addMetadata(b *message.Batch, i int, fields []script.Field, index int, isPart bool) error {
	add := func(name string, value []byte) {
		if isPart {
			s.ids.addField(s.out, name, value, index)
		} else {
			s.out.AddMeta(name, value)
		}
	}

	usesMeta := s.config.program.UsesMeta()
	for j := range b.MetaLen(i) {
		if name, value := b.MetaAt(i, j); !usesMeta || isOwnMetadata(view(name)) {
			add(view(name), value)
		}
	}

	for _, field := range fields {
		switch isKept := slices.Contains(s.meta, field); {
		case field.Name == "":
			return errors.New("a name in meta is empty")
		case isOwnMetadata(field.Name) && !isKept:
			return fmt.Errorf("meta[%q] can't be set, because mqb relies on it (to choose an id, use the step id)", field.Name)
		case isOwnMetadata(field.Name):
		case isKept:
			s.text = append(s.text[:0], field.Value...)
			add(field.Name, s.text)
		default: // such as an Idempotency-Key that the script has chosen
			s.out.AddText(field.Name, field.Value)
		}
	}

	if isPart {
		s.ids.addPart(s.out, index)
	}

	return nil
}
