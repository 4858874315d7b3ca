package httpbulk

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/ncruces/go-strftime"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/text/timetext"
	"github.com/mqbridge/mqb/route"
)

const sinceMark = "{since}"

// Since makes an input ask for what has changed. Exactly one of Time and ID is set.
type Since struct {
	Time    string        `yaml:"time" doc:"Path of the time of a record's last change. It is a text, or a number since 1970."`
	ID      string        `yaml:"id" doc:"Path of a whole number that is greater for each new record."`
	Start   string        `yaml:"start" doc:"The first {since}, as the API takes it. Without it, the first reading leaves out a parameter whose value is {since}."`
	Format  string        `yaml:"format" doc:"With time: how to write {since}, as unix, unix_ms or a pattern such as %Y-%m-%d %H:%M. The default is the form of the records, in whole seconds."`
	Zone    string        `yaml:"zone" default:"UTC" doc:"With time: the zone of times without an offset, in the records and in format."`
	Overlap time.Duration `yaml:"overlap" default:"1s" min:"1s" doc:"With time: how far {since} is before the newest time. Raise it if the API shows changes late. mqb leaves out up to 1,000 unchanged records of the overlap. Any others come in each run until a newer record exists."`
}

func (s *Since) field() string { return cmp.Or(s.Time, s.ID) }

func (r *Read) validateSince(refuse route.Refuser) {
	s := r.Since
	zone, err := time.LoadLocation(s.Zone)
	isPattern := strings.Contains(s.Format, "%Y") || strings.Contains(s.Format, "%F")
	isEmbedded := strings.Contains(withoutParameter(r.Path, sinceMark)+r.Body, sinceMark)

	refuse((s.Time == "") == (s.ID == ""), "read.since", "needs either time or id", "such as {time: /updated_at}")
	refuse(!r.has(sinceMark), "read", "has no {since} in path or body, so each run would read everything", "such as path: /orders?updated_since={since}")
	refuse(isEmbedded && s.Start == "", "read.since.start", "is missing, and the first request can't leave out {since}", "such as 2000-01-01T00:00:00Z, in the form that the API takes")
	refuse(err != nil || zone == time.Local, "read.since.zone", "is not a time zone", "write a name such as Europe/Berlin or UTC") //nolint:gosmopolitan // nodes may differ in it
	refuse(s.Format != "" && microsPerUnit[s.Format] == 0 && !isPattern, "read.since.format", "is not a format", "use unix, unix_ms, or a pattern with the year, such as %Y-%m-%d %H:%M")
	refuse(s.ID != "" && (s.Format != "" || s.Zone != "UTC" || s.Overlap != time.Second), "read.since", "has format, zone or overlap, which are for a time", "remove them, or use time instead of id")
	refuse(r.Cursor.ChangesURL != "", "read.cursor.changes_url", "and read.since both ask for changes", "keep one")
}

// mark is the time or the id of a record. The zero value is none.
type mark struct {
	// Value is an id, or microseconds since 1970.
	Value int64 `json:"value"`
	// Form is how the API has written it: idForm, or a value of Since.Format.
	Form string `json:"form"`
}

const idForm, offsetForm = "id", "%Y-%m-%dT%H:%M:%SZ"

var microsPerUnit = map[string]int64{"unix": 1e6, "unix_ms": 1e3, "unix_us": 1}

func (m mark) isAfter(other mark) bool {
	return m.Form != "" && (other.Form == "" || m.Value > other.Value)
}

// markCodec reads marks from records, and writes them into requests.
type markCodec struct {
	*Since
	zone *time.Location
}

// read returns the mark of a record, or none if the field is missing or null.
func (c markCodec) read(record gjson.Result) (mark, error) {
	value := at(record, c.field())
	text := cursorText(value.Raw)

	if text == "" {
		return mark{}, nil
	}

	if c.ID != "" {
		id, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return mark{}, fmt.Errorf("read.since.id %q of a record is not a whole number of 64 bits", c.ID)
		}

		return mark{id, idForm}, nil
	}

	if found, ok := c.readTime(text); ok {
		return found, nil
	}

	return mark{}, fmt.Errorf("read.since.time %q of a record is neither a time that begins with the year, nor a number since 1970", c.Time)
}

func (c markCodec) readTime(text string) (_ mark, ok bool) {
	// Fewer than nine digits may be a day, such as 20260403.
	if whole, fraction, _ := strings.Cut(text, "."); len(whole) >= 9 && strings.Trim(whole, digits)+strings.Trim(fraction, digits) == "" {
		form := "unix"
		if len(whole) >= 15 {
			form = "unix_us"
		} else if len(whole) >= 12 {
			form = "unix_ms"
		}

		number, err := strconv.ParseInt(whole, 10, 64)

		return mark{number * microsPerUnit[form], form}, err == nil && len(whole) != 14 && len(whole) < 18 // 14 digits are a time such as 20260403100000
	}

	parts, _ := timetext.ScanAny([]byte(text))
	parsed, ok := timetext.Parse(text, c.zone)
	found := mark{parsed.UnixMicro(), offsetForm}

	switch {
	case parts.HasOffset:
	case strings.Contains(text, "T"):
		found.Form = "%Y-%m-%dT%H:%M:%S"
	case strings.Contains(text, ":"):
		found.Form = "%Y-%m-%d %H:%M:%S"
	default:
		found.Form = "%Y-%m-%d"
	}

	return found, ok
}

const digits = "0123456789"

// write returns the text for {since}. A time is rounded down, so equal times come even if the API compares with >.
func (c markCodec) write(m mark) string {
	switch m.Form {
	case "":
		return c.Start
	case idForm:
		return strconv.FormatInt(m.Value, 10)
	}

	from, format := time.UnixMicro(m.Value).Add(-c.Overlap).Truncate(time.Second), cmp.Or(c.Format, m.Form)
	if unit := microsPerUnit[format]; unit > 0 {
		return strconv.FormatInt(from.UnixMicro()/unit, 10)
	}

	// A pattern may have only minutes or days. Its text must still be before that of the mark.
	text, own := c.writeTime(from, format), c.writeTime(time.UnixMicro(m.Value), format)
	for _, step := range []time.Duration{time.Minute, time.Hour, 25 * time.Hour} {
		if text == own {
			text = c.writeTime(from.Add(-step), format)
		}
	}

	return text
}

func (c markCodec) writeTime(from time.Time, format string) string {
	if strings.HasSuffix(format, "Z") && !strings.HasSuffix(format, "%Z") {
		return strftime.Format(format, from.UTC())
	}

	// When summer time ends, the clocks show an hour twice, and the API may take the second one.
	_, offset := from.In(c.zone).Zone()
	first, second, _ := timetext.Resolve(from.UTC().Add(time.Duration(offset)*time.Second), c.zone)

	return strftime.Format(format, from.Add(-second.Sub(first).Abs()).In(c.zone))
}

// fillSince puts a text in the place of each {since} of a JSON body. Outside of quotes, it becomes a number or gets its own.
func fillSince(body, text string) string {
	quoted, _ := json.Marshal(text)
	alone := string(quoted)

	if _, err := strconv.ParseInt(text, 10, 64); err == nil && json.Valid([]byte(text)) {
		alone = text
	}

	var filled strings.Builder
	isInText := false

	for {
		before, after, found := strings.Cut(body, sinceMark)
		if filled.WriteString(before); !found {
			return filled.String()
		}

		if strings.Count(withoutEscapes.Replace(before), `"`)%2 == 1 {
			isInText = !isInText
		}

		if body = after; isInText {
			filled.Write(quoted[1 : len(quoted)-1])
		} else {
			filled.WriteString(alone)
		}
	}
}

var withoutEscapes = strings.NewReplacer(`\\`, "", `\"`, "")
