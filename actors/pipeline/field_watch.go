package pipeline

import (
	"slices"
	"strings"
	"sync/atomic"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// maxMissingFields bounds the fields of a step that are looked for in each record, and thus the status.
const maxMissingFields = 10

// FieldWatch looks for the fields that a step needs, until each has occurred once. It is safe for concurrent
// use. A nil *FieldWatch looks for nothing.
type FieldWatch struct{ fields []*watchedField }

type watchedField struct {
	route.NeededField
	isSeen  atomic.Bool
	lacking atomic.Int64 // records
	similar atomic.Value // a string
}

// NewFieldWatch returns the watch for the config of a step.
func NewFieldWatch(config any) *FieldWatch {
	needer, ok := config.(route.FieldNeeder)
	if !ok {
		return nil
	}

	watch, isListed := new(FieldWatch), map[string]bool{}
	for _, field := range needer.NeededFields() {
		if !isListed[field.Name] {
			watch.fields, isListed[field.Name] = append(watch.fields, &watchedField{NeededField: field}), true
		}
	}

	return watch
}

// eachUnseen visits the first fields that have not occurred. Those that visit finds don't count.
func (w *FieldWatch) eachUnseen(visit func(*watchedField)) {
	if w == nil {
		return
	}

	unseen := 0
	for _, field := range w.fields {
		if field.isSeen.Load() || unseen == maxMissingFields {
			continue
		}

		if visit(field); !field.isSeen.Load() {
			unseen++
		}
	}
}

// isComplete reports whether all fields have occurred.
func (w *FieldWatch) isComplete() bool {
	return w == nil || !slices.ContainsFunc(w.fields, func(field *watchedField) bool { return !field.isSeen.Load() })
}

// Missing returns the fields that have not occurred.
func (w *FieldWatch) Missing() (missing []lease.MissingField) {
	w.eachUnseen(func(field *watchedField) {
		similar, _ := field.similar.Load().(string)
		missing = append(missing, lease.MissingField{Name: field.Name, Records: field.lacking.Load(), Similar: similar, IfOptional: field.IfOptional})
	})

	return missing
}

func (f *watchedField) lookIn(batch *message.Batch) {
	var lacking int64
	var sample []byte
	for i := range batch.Len() {
		if f.IsIn(batch, i) {
			f.isSeen.Store(true)
			return
		}

		if !changes.MayLackFields(batch, i) {
			lacking, sample = lacking+1, batch.Payload(i)
		}
	}

	if sample != nil && f.similar.Load() == nil {
		f.similar.Store(findSimilar(f.Name, sample))
	}

	f.lacking.Add(lacking)
}

// findSimilar returns the field of a payload that a name may have been meant for, or "".
func findSimilar(name string, payload []byte) string {
	const shortest = 4 // shorter names resemble too many others

	paths := slices.DeleteFunc(jsontext.SomePaths(payload), func(path string) bool { return path == name })
	if at := slices.IndexFunc(paths, func(path string) bool { return changes.SameName(path, name) }); at >= 0 {
		return paths[at]
	}

	// Two fields don't resemble each other just because they are in one object.
	last := func(path string) string { return path[strings.LastIndexByte(path, '.')+1:] }
	nearest := wording.NearestWord(name, paths)
	if len(last(name)) < shortest || wording.NearestWord(last(name), []string{last(nearest)}) == "" {
		return ""
	}

	return nearest
}
