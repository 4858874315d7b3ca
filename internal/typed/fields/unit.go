package fields

import "github.com/mqbridge/mqb/message"

var exactInterval = &message.Column{Type: message.TypeInterval, Scale: 9}

// Interval is ParseInterval, but also reads a number whose column has the unit of a duration or a time of day.
func (r *Reader) Interval(value Value) (span Interval, ok bool) {
	if !value.From.HasUnit() {
		return ParseInterval(value.JSON)
	}

	converted, err := r.general.Convert(value.JSON, value.From, exactInterval)
	if err != nil {
		return span, false
	}

	r.name = append(append(append(r.name[:0], '"'), converted.Text...), '"')

	return ParseInterval(r.name)
}
