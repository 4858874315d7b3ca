package connect

import (
	"math"
	"time"

	"github.com/mqbridge/mqb/message"
)

// UnitOf returns what the numbers of a logical type count. It is zero if the type isn't a known time.
func UnitOf(name string) message.Unit {
	switch typ, _ := Lookup(name); typ.Kind {
	case KindDate:
		return message.Unit{Type: message.TypeDate, Tick: message.TickDay}
	case KindTime, KindTimestamp, KindDuration:
		return message.Unit{Type: typ.Column.Type, Tick: time.Second / time.Duration(math.Pow10(typ.Column.Scale))}
	}

	return message.Unit{}
}
