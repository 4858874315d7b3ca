package edit

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/text/timetext"
	"github.com/mqbridge/mqb/internal/typed/scalar"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// Zone has the keys for local times.
type Zone struct {
	Timezone      string `yaml:"timezone" doc:"The time zone of local times, such as Europe/Berlin. The default is UTC."`
	OnClockChange string `yaml:"on_clock_change" default:"fail" enum:"fail|earlier|later" doc:"If the clocks skip a local time or show it twice. fail: the record is bad. The others choose between the two offsets' times."`

	location *time.Location
}

// load refuses Local, because a route must give the same results on each node.
func (z *Zone) load() (err error) {
	if z.location, err = time.LoadLocation(z.Timezone); err != nil || z.Timezone == "Local" || z.Timezone == "localtime" {
		return &route.ConfigError{Field: "timezone", Msg: fmt.Sprintf("%q is not a time zone", z.Timezone), Hint: "use a name such as Europe/Berlin"}
	}

	if z.Timezone == "" && z.OnClockChange != onFail {
		return &route.ConfigError{Field: "on_clock_change", Msg: "needs a timezone"}
	}

	return nil
}

// resolve returns when the zone's clocks show the time of clock.
func (z *Zone) resolve(clock time.Time) (time.Time, error) {
	if z.location == time.UTC {
		return clock, nil
	}

	before, after, exists := timetext.Resolve(clock, z.location)
	switch {
	case before.Equal(after):
		return before, nil
	case z.OnClockChange == onFail && exists:
		return clock, fmt.Errorf("is a time that the clocks of %s show twice (set on_clock_change)", z.Timezone)
	case z.OnClockChange == onFail:
		return clock, fmt.Errorf("is a time that the clocks of %s skip (set on_clock_change)", z.Timezone)
	case before.Before(after) == (z.OnClockChange == "earlier"):
		return before, nil
	}

	return after, nil
}

// dateReader reads the dates of one worker.
type dateReader struct {
	texts     textReader
	converter colconv.Converter
}

var exactInstant = &message.Column{Type: message.TypeInstant, Scale: nanoDigits}

// readISO reads ISO 8601, and the dates of a typed input. A local time is returned as if it were in UTC.
func (d *dateReader) readISO(m match) (t time.Time, isLocal, ok bool) {
	if at, _, ok := usualMoment(m.value, m.column); ok {
		return time.Unix(at.Seconds, at.Nanos).UTC(), at.Type != message.TypeInstant, true
	}

	return d.readAnyISO(m)
}

// usualMoment reads a time such as 2020-01-01T00:00:30Z as the converter does. It returns false for all that needs the converter.
func usualMoment(value []byte, from *message.Column) (at scalar.Moment, offset int64, ok bool) {
	if value[0] != '"' || !isPlainText(from) && !(isMoment(from.Type) && from.Spelling == message.SpellingPlain) {
		return at, 0, false
	}

	at, offset, ok = scalar.ParseZonedISO(value[1 : len(value)-1])
	if from != nil && from.Type == message.TypeInstant {
		at.Type = message.TypeInstant
	}

	return at, offset, ok
}

// isPlainText reports whether the strings of a column mean what they mean without one, unless they are empty or in the notation of a file.
func isPlainText(from *message.Column) bool {
	return from == nil || (from.Type == message.TypeUnknown || from.Type == message.TypeText) &&
		(from.Spelling == message.SpellingPlain || from.Spelling == message.SpellingCell)
}

func (d *dateReader) readAnyISO(m match) (t time.Time, isLocal, ok bool) {
	value, err := d.converter.Convert(m.value, m.column, exactInstant)
	if err != nil || value.Type != message.TypeInstant && value.Type != message.TypeTimestamp {
		return t, false, false
	}

	at, ok := scalar.MomentOf(value)

	return time.Unix(at.Seconds, at.Nanos).UTC(), value.Type != message.TypeInstant, ok
}

func (d *dateReader) read(format *dateFormat, m match) (t time.Time, isLocal, ok bool) {
	if format.isISO {
		return d.readISO(m)
	}

	text, _ := d.texts.read(m)
	if text = bytes.TrimSpace(text); format.isEpoch {
		t, ok = format.parseEpoch(view(text))
	} else {
		t, ok = format.parsePattern(view(text), m.record)
	}

	return t, !format.isAbsolute(), ok
}

type parseDateConfig struct {
	FieldList
	Format []string `yaml:"format" default:"iso" min:"1" scalar:"true" doc:"A format, or a list of which the first match counts."`
	Zone

	formats []dateFormat
	result  message.Column
}

func (*parseDateConfig) Summary() string {
	return "Reads dates, and writes them in ISO 8601, for example `parse_date: {fields: [at], format: \"%d.%m.%Y %H:%M\", timezone: Europe/Berlin}`. " +
		"A value that can't be read is a bad record. An empty cell becomes null." + seeGuide + "\n\n" +
		"The result is a time in UTC. With a pattern without `%z`, and no `timezone`, it is a date or a time without a zone.\n\n" +
		"A time without a year, such as syslog's `%b %e %T`, gets the latest year in which it exists and is at most 7 days ahead. " +
		"The reference is the message's time if the input has one, as Kafka does, and otherwise the clock. " +
		"So a line gets the right year, also after a crash, until it is 358 days old. For older lines, add the year with `set`.\n\n" +
		"| Format | Meaning |\n|---|---|\n| `iso` | ISO 8601, or a date of a database |\n| `unix`, `unix_ms`, `unix_us`, `unix_ns` | a number since 1970 |\n" +
		"| `%Y`, `%y` | year; two digits mean 1969 to 2068 |\n| `%m`, `%b`, `%B` | month: 03, Mar, March |\n| `%d`, `%e`, `%j` | day of the month, or of the year |\n" +
		"| `%a`, `%A` | Mon, Monday |\n| `%H`, or `%I` with `%p` | hour |\n| `%M`, `%S` | minute, second |\n" +
		"| `%f`, `%3f`, `%6f`, `%9f`, `%.f` | fraction; the last one is optional, with its point or comma |\n| `%z`, `%:z` | offset: +0100, +01:00 |\n| `%F`, `%T` | `%Y-%m-%d`, `%H:%M:%S` |"
}

func (c *parseDateConfig) Validate() error {
	var hasClock, hasLocal, hasAbsolute bool
	c.formats, c.result = nil, message.Column{Type: message.TypeInstant, Scale: microDigits}

	for _, text := range c.Format {
		format, err := compileDateFormat(text, parsedLetters)
		if err = cmp.Or(err, format.checkReadable()); err != nil {
			return &route.ConfigError{Field: "format", Msg: err.Error()}
		}

		c.formats, c.result.Scale = append(c.formats, format), max(c.result.Scale, format.digits)
		hasClock, hasAbsolute = hasClock || format.has("HIMSf"), hasAbsolute || format.isAbsolute()
		hasLocal = hasLocal || format.isISO || !format.isAbsolute()
	}

	// These come last, since a format that names the comma may mean something else by it.
	for _, format := range slices.Clone(c.formats) {
		if slices.ContainsFunc(format.items, func(item dateItem) bool { return item.letter == 'f' && item.text[1] == '.' }) {
			format.decimalMark = ","
			c.formats = append(c.formats, format)
		}
	}

	switch {
	case c.Timezone != "" && !hasLocal:
		return &route.ConfigError{Field: "timezone", Msg: "has no effect, since this format has no local times", Hint: "to write local times, add format_date"}
	case c.Timezone != "" || hasAbsolute:
	case hasClock:
		c.result.Type = message.TypeTimestamp
	default:
		c.result = castTypes["date"]
	}

	return cmp.Or(c.load(), c.FieldList.Validate())
}

func (c *parseDateConfig) capabilities() route.MiddlewareCapabilities {
	return editCapabilities(true, slices.ContainsFunc(c.formats, func(format dateFormat) bool { return format.lacksYear() }))
}

func (c *parseDateConfig) open(w worker) connectors.Middleware {
	dates := dateReader{converter: newConverter()}
	errUnreadable := errors.New("is not a date in the format " + strings.Join(c.Format, " or "))

	appendParsed := func(dst []byte, m match) (_ []byte, err error) {
		if isEmptyCell(m.value, m.column) {
			return append(dst, null...), nil
		}

		for k := range c.formats {
			t, isLocal, ok := dates.read(&c.formats[k], m)
			if !ok {
				continue
			}

			if isLocal {
				t, err = c.resolve(t)
			}

			return appendMoment(dst, c.result.Type, t.Unix(), int64(t.Nanosecond())), err
		}

		return dst, errUnreadable
	}

	return c.openConversion(w, conversion{appendValue: appendParsed, result: func(int) message.Column { return c.result }, change: converted})
}

type formatDateConfig struct {
	FieldList
	Format string `yaml:"format" default:"iso" doc:"A format of parse_date. It may also have %Z (the zone), %G, %V and %u (the ISO year, week and weekday), and %-d for no padding."`
	Zone

	format dateFormat
}

func (*formatDateConfig) Summary() string {
	return "Writes dates in a format and a time zone, for example `format_date: {fields: [at], format: \"%d.%m.%Y\", timezone: Europe/Berlin}`. " +
		"It reads ISO 8601 and the dates of databases. A value without an offset is a local time already." + seeGuide
}

func (c *formatDateConfig) Validate() (err error) {
	if c.format, err = compileDateFormat(c.Format, formattedLetters); err != nil {
		return &route.ConfigError{Field: "format", Msg: err.Error()}
	}

	return cmp.Or(c.load(), c.FieldList.Validate())
}

var (
	errNotISO     = errors.New("is not a date in ISO 8601 (read it with parse_date first)")
	errEpochRange = errors.New("is too far from 1970 for this unit")
)

func (c *formatDateConfig) open(w worker) connectors.Middleware {
	formatter := &dateFormatter{formatDateConfig: c, dates: dateReader{converter: newConverter()}}
	result := textResult
	if c.format.isEpoch {
		result = func(int) message.Column { return castTypes["int"] }
	}

	return c.openConversion(w, conversion{appendValue: formatter.appendValue, result: result, change: altered, readsDates: true})
}

type dateFormatter struct {
	*formatDateConfig
	dates dateReader
	text  []byte
}

func (f *dateFormatter) appendValue(dst []byte, m match) (_ []byte, err error) {
	t, isLocal, ok := f.dates.readISO(m)
	switch {
	case isEmptyCell(m.value, m.column):
		return append(dst, null...), nil
	case !ok:
		return dst, errNotISO
	case !isLocal:
		t = t.In(f.location)
	case f.format.isAbsolute():
		if t, err = f.resolve(t); err != nil {
			return dst, err
		}
	}

	if !f.format.isEpoch {
		f.text = f.format.appendText(f.text[:0], t)
		return jsontext.AppendString(dst, f.text), nil
	}

	if dst, ok = f.format.appendEpoch(dst, t); !ok {
		return dst, errEpochRange
	}

	return dst, nil
}
