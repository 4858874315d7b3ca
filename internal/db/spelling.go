package db

import "github.com/mqbridge/mqb/message"

// HasOneSpelling reports whether equal values of a column are also equal as texts, unlike 1.0 and 1.00. Only then can
// another system compare them.
func (c *Column) HasOneSpelling() bool {
	switch c.Type {
	case message.TypeBool, message.TypeInt, message.TypeText, message.TypeEnum, message.TypeUUID, message.TypeDate, message.TypeTimestamp, message.TypeInstant:
		return !c.Padded
	}

	return false
}
