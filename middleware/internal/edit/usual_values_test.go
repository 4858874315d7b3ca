package edit

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/ncruces/go-strftime"

	"github.com/mqbridge/mqb/message"
)

// valueSampler makes values and columns near the limits of the usual spellings.
type valueSampler struct{ *rand.Rand }

// mostly returns the first choice in half of the calls.
func (s valueSampler) mostly(choices ...string) string {
	return choices[s.IntN(2)*s.IntN(len(choices))]
}

func (s valueSampler) digits(most int) (text string) {
	for range 1 + s.IntN(most) {
		text += string("00123456789"[s.IntN(11)])
	}

	return text
}

func (s valueSampler) moment() string {
	text := s.mostly("2020", "2024", "1969", "1900", "0001", "0000", "9999") + fmt.Sprintf("-%02d-%02d", s.IntN(14), s.IntN(33))
	if s.IntN(20) == 0 {
		text = s.mostly("0001-01-01", "9999-12-31")
	}

	if s.IntN(8) > 0 {
		text += s.mostly("T", " ", " ", "t", "_") + s.mostly("00:00", "23:59", "12:30", "24:00", "00:60") +
			s.mostly(":00", ":59", "", ":60", ":30."+s.digits(3), ":30."+s.digits(11), ":00.", ":00,5")
	}

	return `"` + text + s.mostly("Z", "", "", "", "+00", "-00", "+0000", "+02", "-0330", "+05:45", "-23:59", "+24:00", "+01:60", "+2", "+02-00", "+02:0", " BC", "z", "x02") + `"`
}

func (s valueSampler) value() string {
	switch s.IntN(12) {
	case 0:
		return s.mostly("true", "false", `"true"`, `"false"`, `"T"`, `""`, `"-"`, `"a\u0062"`, "[1]", `{ "a": 1 }`, `{"$binary":{"base64":"YQ==","subType":"00"}}`, "-0", "0.0", "1e2")
	case 1:
		return s.mostly("", "-") + s.mostly("0", "1"+s.digits(19)) + s.mostly("", "."+s.digits(8), ".000"+s.digits(3))
	case 2, 3, 4, 5:
		return `"` + s.mostly("", "-", "-", "+", " ") + s.digits(1+s.IntN(2)*s.IntN(20)) + s.mostly("", "."+s.digits(3), "."+s.digits(16), ".000"+s.digits(3), ".", ",5", "e2", ".5.") + `"`
	}

	return s.moment()
}

func (s valueSampler) column() *message.Column {
	if s.IntN(3) == 0 {
		return nil
	}

	types := []message.Type{
		message.TypeUnknown, message.TypeText, message.TypeDate, message.TypeTimestamp, message.TypeInstant,
		message.TypeInt, message.TypeBool, message.TypeBytes, message.TypeBits, message.TypeJSON,
	}
	notations := []*message.Notation{nil, nil, {DecimalComma: true}, {AmbiguousPoint: true}, {DateOrder: "DMY"}}
	column := &message.Column{Type: types[s.IntN(2)*s.IntN(len(types))], Notation: notations[s.IntN(len(notations))]}
	column.Spelling = []message.Spelling{message.SpellingPlain, message.SpellingCell, message.Spelling(s.IntN(int(message.SpellingInvalidText) + 1))}[s.IntN(3)]
	if s.IntN(10) == 0 {
		column.Unit = message.Unit{Type: message.TypeInstant, Tick: time.Second}
	}

	return column
}

func TestUsualValuesGiveWhatTheConverterGives(t *testing.T) {
	t.Parallel()
	const rounds = 100_000
	targets := []message.Column{{Type: message.TypeDecimal, Size: 12, Scale: 2}, {Type: message.TypeDecimal, Size: 2, Scale: 2}, {Type: message.TypeDecimal, Size: 3}}
	for _, name := range strings.Fields("int float decimal bool uuid date timestamp timestamptz") {
		targets = append(targets, castTypes[name])
	}

	s, dates, answers := valueSampler{rand.New(rand.NewPCG(1, 2))}, dateReader{converter: newConverter()}, map[message.Type]int{}
	for range rounds {
		m := match{value: []byte(s.value()), column: s.column()}
		got, want := fmt.Sprint(dates.readISO(m)), fmt.Sprint(dates.readAnyISO(m))
		if got != want {
			t.Fatalf("the time in %s of %+v: got %s, want %s", m.value, m.column, got, want)
		}

		text, _ := dates.texts.read(m)
		if value, err := dates.converter.Read(m.value, m.column); err == nil && value.Type == message.TypeBytes {
			text = value.Text
		}

		if want, got := string(text), dates.texts.readBytes(m); string(got) != want {
			t.Fatalf("the bytes in %s of %+v: got %q, want %q", m.value, m.column, got, want)
		}

		for _, to := range targets {
			got, ok := appendUsual(nil, m.value, m.column, &to)
			if !ok {
				continue
			}

			answers[to.Type]++
			value, err := dates.converter.Convert(m.value, m.column, &to)
			if want, ok := appendTyped(nil, value, to.Type); err != nil || !ok || string(got) != string(want) {
				t.Fatalf("%s of %+v as %+v: got %s, want %s, %v", m.value, m.column, to, got, want, err)
			}
		}
	}

	for _, to := range targets {
		if answers[to.Type] < rounds/100 && to.Type != message.TypeUUID {
			t.Errorf("only %d values of the type %s were usual", answers[to.Type], to.Type)
		}
	}
}

func TestPatternsGiveWhatStrftimeGives(t *testing.T) {
	t.Parallel()
	s, parts := valueSampler{rand.New(rand.NewPCG(3, 4))}, strings.Fields("%Y %m %d %H %M %S %-Y %-m %-d %-H %-M %-S %y %j %b %z %F %T %% . é ab")
	for range 5000 {
		pattern := parts[s.IntN(len(parts))] + parts[s.IntN(len(parts))] + parts[s.IntN(6)] + parts[s.IntN(len(parts))]
		format, err := compileDateFormat(pattern, formattedLetters)
		if err != nil {
			t.Fatal(err)
		}

		year := []int{-1, 0, 1, 999, 2020, 9999, 10000}[s.IntN(7)]
		at := time.Date(year, 1, 1, 0, 0, s.IntN(366*86400), 0, time.FixedZone("", (s.IntN(25)-12)*1800))
		if got, want := format.appendText(nil, at), strftime.Format(pattern, at); string(got) != want {
			t.Fatalf("%v as %s: got %s, want %s", at, pattern, got, want)
		}
	}
}

func TestUsualValuesAllocateNothing(t *testing.T) {
	format, _ := compileDateFormat("%d.%m.%Y %H:%M", formattedLetters)
	formatter := dateFormatter{formatDateConfig: &formatDateConfig{format: format, location: time.UTC}}
	casts := caster{config: &castConfig{columns: []message.Column{castTypes["timestamptz"], castTypes["float"]}}}
	moment, number := match{value: []byte(`"2020-01-01T00:00:30+01:00"`)}, match{rule: 1, value: []byte(`"19.90"`)}

	var out []byte
	allocations := testing.AllocsPerRun(100, func() {
		out, _ = formatter.appendValue(out[:0], moment)
		out, _ = casts.appendValue(out, moment)
		out, _ = casts.appendValue(out, number)
	})
	if want := `"31.12.2019 23:00""2019-12-31T23:00:30Z"19.9`; allocations > 0 || string(out) != want {
		t.Errorf("got %s with %v allocations, want %s", out, allocations, want)
	}
}
