package create

import (
	"github.com/mqbridge/mqb/message"
)

// withTimeType returns the time type for numbers with a unit, if a system has one. Other columns stay as they are.
func withTimeType(source message.Column, target message.System) message.Column {
	unit := source.Unit

	switch {
	case source.Element.HasUnit() && target == message.SystemPostgres:
		source.Element = new(withTimeType(*source.Element, target))
		return source
	case !source.HasUnit(), unit.Type == message.TypeOther, target == message.SystemSQLite,
		unit.Type == message.TypeInterval && target != message.SystemPostgres:
		return source
	}

	return message.Column{Name: source.Name, Type: unit.Type, Scale: microDigits, Nullable: source.Nullable}
}
