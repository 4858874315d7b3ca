package create

import (
	"cmp"
	"fmt"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/config"
	"github.com/mqbridge/mqb/message"
)

// useTimeType gives a column the type that keeps its unit or its zone, if the target has one.
func (c *inferredColumn) useTimeType(target message.System) {
	switch source := &c.source; {
	case source.InUTC && target == message.SystemPostgres:
		c.system, source.Native = target, "time with time zone"
	case !hasTimeType(source, target):
	case source.Element != nil:
		source.Element = &message.Column{Type: source.Element.Unit.Type, Scale: microDigits}
	default:
		*source = message.Column{Type: source.Unit.Type, Scale: microDigits}
	}
}

// hasTimeType reports whether a system has a type for the times that a column or its elements count.
func hasTimeType(source *message.Column, target message.System) bool {
	switch cmp.Or(source.Element, source).Unit.Type {
	case message.TypeUnknown, message.TypeOther:
		return false
	case message.TypeInterval:
		return target == message.SystemPostgres
	}

	return target == message.SystemPostgres || target == message.SystemMySQL && source.Element == nil
}

// LostUnits returns a warning for each field whose known unit a new table doesn't show. source may be nil.
func LostUnits(cfg *config.Endpoint, source *message.Table) (warnings []string) {
	if source == nil {
		return nil
	}

	for _, column := range source.Columns {
		counted, hasType := cmp.Or(column.Element, &column), hasTimeType(&column, cfg.Dialect().System())
		if counted.Unit.Tick == 0 || hasType && cfg.InfersTypes() {
			continue
		}

		text := fmt.Sprintf("field %q counts %s, but table %s stores only the number", column.Name, counted.Unit, cfg.QuotedTable())
		if hasType {
			text += " (for a time type, create it with copy --create, or column_types: infer)"
		} else {
			text += " (for a time as text, convert it with the step cast)"
		}

		warnings = append(warnings, text)
	}

	return warnings
}
