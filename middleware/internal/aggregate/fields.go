package aggregate

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/middleware/internal/jsonfield"
	"github.com/mqbridge/mqb/route"
)

// Field is one built-in aggregate, such as ema(price, 5m).
type Field struct {
	name     string
	function string
	path     string
	value    *route.Template // of path, nil without one
	alpha    float64         // the weight of a new value, 0 without one
	halfLife time.Duration   // 0 without one
}

// fieldFunctions are the functions with their number of arguments.
var fieldFunctions = map[string]int{
	"count": 0, "sum": 1, "min": 1, "max": 1, "last": 1, "mean": 1, "stddev": 1, "variance": 1,
	"ema": 2, "ema_stddev": 2, "ema_variance": 2, "decayed_count": 1, "decayed_sum": 2,
}

// ParseField reads a call such as sum(price).
func ParseField(name, text string) (f Field, err error) {
	function, rest, hasArguments := strings.Cut(strings.TrimSpace(text), "(")
	f.name, f.function = name, strings.TrimSpace(function)
	want, known := fieldFunctions[f.function]
	rest, closed := strings.CutSuffix(strings.TrimSpace(rest), ")")
	var arguments []string
	if hasArguments && strings.TrimSpace(rest) != "" {
		arguments = strings.Split(rest, ",")
	}

	switch {
	case !known:
		return f, fmt.Errorf("unknown aggregate %q", f.function)
	case hasArguments && !closed:
		return f, errors.New("a ) is missing")
	case len(arguments) != want:
		return f, fmt.Errorf("%s takes %d arguments, not %d", f.function, want, len(arguments))
	}

	if f.function == "decayed_count" {
		arguments = append([]string{""}, arguments...)
	} else if want > 0 {
		f.path = strings.TrimSpace(arguments[0])
		if f.value, err = route.CompilePath(f.path); err != nil {
			return f, err
		}
	}

	if len(arguments) < 2 {
		return f, nil
	}

	decay := strings.TrimSpace(arguments[1])
	if alpha, err := strconv.ParseFloat(decay, 64); err == nil && strings.HasPrefix(f.function, "ema") {
		if alpha <= 0 || alpha > 1 {
			return f, errors.New("the weight of a new value must be above 0 and at most 1")
		}

		f.alpha = alpha
		return f, nil
	}

	f.halfLife, err = parseHalfLife(decay)
	return f, err
}

// ReadsPayload reports whether the function has a field as its argument.
func (f *Field) ReadsPayload() bool { return f.value != nil }

// parseHalfLife reads 500ms, 5m or 30d.
func parseHalfLife(text string) (time.Duration, error) {
	days, isDays := strings.CutSuffix(text, "d")
	if isDays {
		text = days + "h"
	}

	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, fmt.Errorf("%q is not a time such as 500ms, 5m, 1h or 30d", text)
	}

	if isDays {
		d *= 24
	}

	return d, nil
}

// numberOf returns a number, also from a string such as a cell of a CSV file.
func numberOf(v gjson.Result) (float64, bool) {
	switch v.Type {
	case gjson.Number:
		return v.Num, isFinite(v.Num)
	case gjson.String:
		n, err := strconv.ParseFloat(strings.TrimSpace(v.Str), 64)
		return n, err == nil && isFinite(n)
	}

	return 0, false
}

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// accumulator holds weighted moments of the values of a field: the sum of their weights and of
// the squares of these, the mean, the sum of squared deviations, and the sum of the values. Total
// and Mean are redundant, but both are needed to round as mq-bridge does. For sum, min, max and last,
// Mean and Digits are the exactNumber itself. Releases that don't know Digits drop it, and continue from Mean.
type accumulator struct {
	Weight   float64 `json:"w"`
	Weights2 float64 `json:"w2,omitempty"`
	Mean     float64 `json:"m,omitempty"`
	Squares  float64 `json:"s,omitempty"`
	Total    float64 `json:"t,omitempty"`
	Digits   string  `json:"d,omitempty"`
	// HasLongTerm means that no float prints like one of the values, so they aren't floats.
	HasLongTerm bool `json:"long,omitempty"`
	// FloatSum is the sum as floats give it, from the first value with noise on. If floats cancel each other
	// out, outputs know the rest for noise only by its many digits.
	FloatSum *float64 `json:"f,omitempty"`
}

func (a *accumulator) exact() exactNumber { return exactNumber{float: a.Mean, digits: a.Digits} }

// decay reduces the weight of what was added.
func (a *accumulator) decay(factor float64) {
	a.Weight *= factor
	a.Weights2 *= factor * factor
	a.Squares *= factor
	a.Total *= factor
}

// add adds a value with a weight.
func (a *accumulator) add(x, weight float64) {
	a.Weight += weight
	a.Weights2 += weight * weight
	a.Total += x * weight
	delta := x - a.Mean
	a.Mean += delta * weight / a.Weight
	a.Squares += weight * delta * (x - a.Mean)
}

// variance returns the unbiased variance. ok is false for a single value.
func (a *accumulator) variance() (v float64, ok bool) {
	freedom := a.Weight - a.Weights2/a.Weight
	if freedom <= 1e-9*a.Weight {
		return 0, false
	}

	return max(0, a.Squares) / freedom, true
}

// fold adds the value of a message to the accumulator. x is that value as a float. elapsed is the time since the
// newest message, and below 0 for one that is late.
func (f *Field) fold(a *accumulator, value gjson.Result, x, elapsed float64) (isRounded bool) {
	if f.isExact() {
		return f.foldExact(a, value, x, elapsed)
	}

	a.Digits = "" // the field may have had another function
	switch weight := f.fade(a, elapsed); f.function {
	case "count", "decayed_count":
		a.Weight += weight
	case "decayed_sum":
		a.Mean += x * weight
		a.Weight = 1
	default:
		a.add(x, weight)
	}

	return false
}

func (f *Field) isExact() bool {
	return f.function == "sum" || f.function == "min" || f.function == "max" || f.function == "last"
}

// foldExact is fold for sum, min, max and last.
func (f *Field) foldExact(a *accumulator, value gjson.Result, x, elapsed float64) bool {
	n, isRounded := exactNumberOf(value, x)
	a.HasLongTerm = a.HasLongTerm || !n.mayBeFloat()

	switch {
	case f.function == "sum":
		if a.FloatSum != nil {
			a.FloatSum = new(*a.FloatSum + x) // copies of the state share the old one
		} else if n.hasNoise() || a.exact().hasNoise() {
			a.FloatSum = new(a.Mean + x)
		}

		sum, isSumRounded := a.exact().plus(n)
		n, isRounded = sum, isRounded || isSumRounded
	case a.Weight == 0: // the first value
	case f.function == "min" && n.compare(a.exact()) >= 0, f.function == "max" && n.compare(a.exact()) <= 0, f.function == "last" && elapsed < 0:
		n, isRounded = a.exact(), false
	}

	a.Weight, a.Mean, a.Digits = 1, n.float, n.digits
	return isRounded
}

// fade reduces the weight of older messages, and returns the weight of a new one.
func (f *Field) fade(a *accumulator, elapsed float64) (weight float64) {
	switch {
	case f.alpha > 0:
		a.decay(1 - f.alpha)
		return 1
	case f.halfLife == 0:
		return 1
	}

	factor := math.Exp2(-math.Abs(elapsed) / (f.halfLife.Seconds() * 1000))
	if elapsed < 0 {
		return factor
	}

	if f.function == "decayed_sum" {
		a.Mean *= factor
	} else {
		a.decay(factor)
	}

	return 1
}

// result returns the value for the message, nil for null.
func (f *Field) result(a *accumulator) any {
	switch f.function {
	case "count":
		return int64(a.Weight)
	case "decayed_count":
		return a.Weight
	case "variance", "ema_variance", "stddev", "ema_stddev":
		v, ok := a.variance()
		switch {
		case !ok:
			return nil
		case strings.HasSuffix(f.function, "stddev"):
			return math.Sqrt(v)
		}

		return v
	case "mean", "ema":
		if a.Weight == 0 {
			return nil // the field is new
		}

		return a.Total / a.Weight
	}

	return a.exact().result()
}

// fieldResult is the result of a field, but keeps the result of floats a float. Its exact digits would be noise, and
// whatever expects a float, such as an Avro double, would refuse them.
func (m *worker) fieldResult(entry *Entry, f *Field, a *accumulator) any {
	if !f.isExact() || m.config.ExactSums || a.HasLongTerm {
		return f.result(a)
	}

	shown := a.exact()
	if f.function == "sum" && a.FloatSum != nil {
		shown = exactNumber{float: *a.FloatSum}
	} else if shown.digits != "" && shown.hasNoise() {
		shown.digits = ""
	}

	if shown != a.exact() {
		m.stage.warnings.warnOfFloats(m.log, entry, f.name)
	}

	return shown.result()
}

// copyValues copies the aggregates of another state, without its positions.
func (s *keyState) copyValues(from *keyState) {
	if s.Fields == nil {
		s.Fields = map[string]accumulator{}
	}

	clear(s.Fields)
	maps.Copy(s.Fields, from.Fields)
	s.Value, s.Time = from.Value, from.Time
}

// foldFields computes the fields of an entry. After an error, the state must not be used.
func (m *worker) foldFields(b *message.Batch, i int, entry *Entry, s *keyState, at float64, overwrite, wasCounted bool) ([]byte, error) {
	elapsed := at - s.Time
	if s.Time == 0 || overwrite {
		elapsed = max(0, elapsed)
	}

	isFirst := len(s.Fields) == 0
	out := make(map[string]any, len(entry.Fields))
	for _, f := range entry.Fields {
		var value gjson.Result
		if f.value != nil {
			value, _ = f.value.Value(b, i, "")
		}

		x, ok := numberOf(value)
		if !ok && f.value != nil {
			return nil, fmt.Errorf("%s is missing or not a number", f.path)
		}

		if jsonfield.HasDecimalComma(b.Row(i).Table) && colconv.MayGroupThousands([]byte(value.Str), '.') {
			m.stage.warnings.warnOfPoint(m.log, f.path)
		}

		a := s.Fields[f.name]
		if entry.Emit == "previous" {
			before := a
			if f.alpha == 0 && elapsed > 0 {
				f.fade(&before, elapsed)
			}

			out[f.name] = m.fieldResult(entry, &f, &before)
		}

		if !wasCounted && f.fold(&a, value, x, elapsed) {
			m.stage.warnings.warnOfRounding(m.log, entry, f.name)
		}

		if !isFinite(a.Mean) || !isFinite(a.Squares) || !isFinite(a.Total) || a.FloatSum != nil && !isFinite(*a.FloatSum) {
			return nil, fmt.Errorf("%s is too large to calculate with: the limit of sums and squares is about 1.8e308", f.path) // the state could never be stored
		}

		s.Fields[f.name] = a

		if entry.Emit != "previous" {
			out[f.name] = m.fieldResult(entry, &f, &a)
		}

		if x, ok := out[f.name].(float64); ok && entry.InRows {
			out[f.name] = json.Number(jsontext.AppendFloat(nil, x))
		}
	}

	if !wasCounted && (elapsed >= 0 || s.Time == 0) {
		s.Time = at
	}

	if entry.Emit == "previous" && isFirst {
		return nil, nil
	}

	return json.Marshal(out)
}
