package protobuf

import (
	"bytes"
	"fmt"

	"github.com/mqbridge/mqb/internal/typed/fields"
	"github.com/mqbridge/mqb/internal/typed/spell"
)

// The fields of google.protobuf.Value.
const (
	valueNull = iota
	valueNumber
	valueString
	valueBool
	valueStruct
	valueList
)

// The members of an Any.
const (
	anyType  = "@type"
	anyValue = "value"  // for a type that isn't an object
	anyBytes = "@bytes" // for a type that the schema lacks
)

// timeParts are the fields of a Timestamp, Duration, Date or TimeOfDay.
type timeParts [4]int64

// isValid checks the ranges that the definitions of the types give.
func (t timeParts) isValid(of form) bool {
	const maxNanos, year1, year9999, maxDuration = 999_999_999, -62_135_596_800, 253_402_300_799, 315_576_000_000

	var low, high timeParts
	switch of {
	case formTimestamp:
		low, high = timeParts{year1}, timeParts{year9999, maxNanos}
	case formDate: // a part may be 0, as in a birthday without a year
		high = timeParts{9999, 12, 31}
	case formTime:
		high = timeParts{24, 59, 60, maxNanos}
	case formDuration:
		if high = (timeParts{maxDuration, maxNanos}); t[0] < 0 || t[1] < 0 {
			low, high = timeParts{-maxDuration, -maxNanos}, timeParts{}
		}
	}

	for i, part := range t {
		if part < low[i] || part > high[i] {
			return false
		}
	}

	return true
}

func (d *decoder) appendWellKnown(dst []byte, p *plan, values []chain) ([]byte, error) {
	switch p.form {
	case formWrapper:
		return d.appendField(dst, p.fields[0], values[0])
	case formValue:
		return d.appendJSONValue(dst, p, values)
	case formAny:
		return d.appendAny(dst, p, values[0], values[1])
	case formDecimal:
		return fields.AppendDecimal(dst, d.content(values[0]), int64(int32(d.number(values[2]))))
	}

	return d.appendTime(dst, p, values)
}

func (d *decoder) appendTime(dst []byte, p *plan, values []chain) ([]byte, error) {
	var parts timeParts
	isValid := true
	for i, f := range p.fields {
		part, fits := integerOf(f, d.number(values[i]))
		parts[i], isValid = part, isValid && fits
	}

	switch {
	case !isValid || !parts.isValid(p.form):
		shown := parts
		return nil, fmt.Errorf("the numbers %v are not a valid %s", shown[:len(values)], p.name)
	case p.form == formTimestamp:
		return spell.Instant(dst, parts[0], parts[1]), nil
	case p.form == formDuration:
		return spell.Interval(dst, 0, 0, parts[0], parts[1]), nil
	case p.form == formTime:
		return spell.Time(dst, parts[0]*3600+parts[1]*60+parts[2], parts[3]), nil
	}

	dst = appendTwoDigits(appendTwoDigits(append(dst, '"'), parts[0]/100), parts[0]%100)
	dst = appendTwoDigits(append(dst, '-'), parts[1])

	return append(appendTwoDigits(append(dst, '-'), parts[2]), '"'), nil
}

func appendTwoDigits(dst []byte, number int64) []byte {
	return append(dst, '0'+byte(number/10), '0'+byte(number%10))
}

func (d *decoder) appendJSONValue(dst []byte, p *plan, values []chain) ([]byte, error) {
	for i := valueNumber; i <= valueList; i++ {
		if values[i].first != 0 {
			// All of its numbers are doubles, but most were integers in somebody's JSON.
			dst, err := d.appendValue(dst, p.fields[i], values[i])
			return bytes.TrimSuffix(dst, []byte(".0")), err
		}
	}

	return append(dst, "null"...), nil
}

func planOfURL(plans map[string]*plan, url []byte) *plan {
	return plans[string(url[bytes.LastIndexByte(url, '/')+1:])]
}

func (d *decoder) appendAny(dst []byte, p *plan, url, content chain) ([]byte, error) {
	dst, err := d.appendValue(append(dst, `{"`+anyType+`":`...), p.fields[0], url)
	if err != nil {
		return nil, err
	}

	content.first = content.last // bytes aren't merged
	switch inner := planOfURL(d.plans, d.content(url)); {
	case inner == nil:
		dst, err = d.appendValue(append(dst, `,"`+anyBytes+`":`...), p.fields[1], content)
	case inner.form != formObject:
		dst, err = d.appendMessage(append(dst, `,"`+anyValue+`":`...), inner, content)
	default:
		brace := len(dst)
		if dst, err = d.appendMessage(dst, inner, content); err == nil {
			dst[brace] = ','
			dst = trimComma(dst[:len(dst)-1])
		}
	}

	return append(dst, '}'), err
}
