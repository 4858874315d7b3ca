package tabular

import (
	"fmt"
	"slices"
	"sync"

	"github.com/mqbridge/mqb/internal/lib/logging"
	"github.com/mqbridge/mqb/message"
)

// maxWarnings is the limit for each kind of warning, since a table may have thousands of columns.
const maxWarnings = 20

// History is what the encoders of one output have written and logged. It is safe for concurrent use.
type History struct {
	mu       sync.Mutex
	warnings map[string][]string // by their format
	schemas  map[tableName]*field
}

func (h *History) addWarning(format, text string) (isNew bool) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if logged := h.warnings[format]; len(logged) == maxWarnings || slices.Contains(logged, text) {
		return false
	}

	if h.warnings == nil {
		h.warnings = map[string][]string{}
	}

	h.warnings[format] = append(h.warnings[format], text)

	return true
}

// warn logs a text once. It has no attributes, because a copy doesn't show them.
func (e *Encoder) warn(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); e.Log != nil && e.History.addWarning(format, text) {
		e.Log.Warn(text, logging.Surprise)
	}
}

func (e *Encoder) checkUnits(bound *tableBinding) {
	if !bound.hasCheckedUnits {
		bound.hasCheckedUnits = true
		e.warnOfUnits(&bound.root, "")
	}
}

// warnOfUnits names the times that lose their unit or their zone.
func (e *Encoder) warnOfUnits(parent *binding, prefix string) {
	for i := range parent.parts {
		part := &parent.parts[i]
		e.warnOfUnits(part, prefix+part.name+".")
		if part.from == nil || part.isGiven && !part.isPinned {
			continue
		}

		if part.from.InUTC {
			e.warn("column %q has times of day in UTC, but the file doesn't store the zone (to confirm that, give its type with the setting schema)", prefix+part.name)
		}

		if !part.from.HasUnit() {
			continue
		}

		advice := "to confirm that, give its type with the setting schema"
		if unit := part.from.Unit.Type; unit == message.TypeInterval {
			advice = "for a text with the unit, cast it to interval"
		} else if unit != message.TypeOther {
			advice = "give it the type " + typeName(&message.Column{Type: unit}) + " with the setting schema"
		}

		e.warn("column %q counts %s, but the file stores only the number (%s)", prefix+part.name, part.from.Unit, advice)
	}
}
