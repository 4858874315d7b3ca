package parquetread

import (
	"regexp"
	"strings"
	"time"

	"github.com/parquet-go/parquet-go/format"
	"github.com/tidwall/gjson"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/internal/typed/sparkcalendar"
	"github.com/mqbridge/mqb/internal/typed/spell"
	"github.com/mqbridge/mqb/message"
)

const sparkSchemaKey = "org.apache.spark.sql.parquet.row.metadata"

func (f *footer) applySparkSchema() (isValid bool) {
	schema := f.metadata.sparkSchema
	if !jsontext.Valid(schema) {
		return len(schema) == 0
	}

	applySparkType(f.elements[0], gjson.ParseBytes(schema))

	return true
}

func applySparkType(e *element, typ gjson.Result) {
	if stored := typ.Get("sqlType"); stored.Exists() { // of a user-defined type
		typ = stored
	}

	switch name, items := typ.Str, e.items(); {
	case name == "timestamp" && e.physical == format.Int96:
		e.writer = writerType{name: "Spark's timestamp", unit: message.Unit{Type: message.TypeInstant, Tick: time.Microsecond}}
	case strings.HasPrefix(name, "interval year"), name == "interval month":
		e.writer = writerType{name: "Spark's interval", unit: message.Unit{Type: message.TypeInterval, Tick: message.TickMonth}}
	case strings.HasPrefix(name, "interval "):
		e.writer = writerType{name: "Spark's interval", unit: message.Unit{Type: message.TypeInterval, Tick: time.Microsecond}}
	case name == "variant" && e.isGroup(): // Spark 4.0 writes no annotation
		e.logical.kind = logicalVariant
	case len(items) == 1:
		applySparkType(items[0], typ.Get("elementType"))
	case len(items) == 2:
		applySparkType(items[0], typ.Get("keyType"))
		applySparkType(items[1], typ.Get("valueType"))
	case e.isGroup():
		members := e.members()
		for _, field := range typ.Get("fields").ForEach {
			if member := members[field.Get("name").Str]; member != nil {
				delete(members, member.name)
				applySparkType(member, field.Get("type"))
			}
		}
	}
}

// earlyLibrary matches the writers of the versions of Spark that didn't note their version yet.
var earlyLibrary = regexp.MustCompile(`^parquet-mr version 1\.(\d\.|10\.0)`)

func (f *footer) applySparkCalendar() {
	m := &f.metadata
	if m.sparkVersion == "" && len(m.sparkSchema) > 0 && earlyLibrary.MatchString(f.createdBy) {
		m.isLegacy, m.isLegacyInt96 = true, true
	}

	zone := sparkcalendar.LoadZone(m.sparkZone)
	for _, e := range f.elements {
		isMoment := e.logical.kind == logicalDate || e.logical.kind == logicalTimestamp && e.logical.isUTC
		if m.isLegacy && isMoment || m.isLegacyInt96 && e.physical == format.Int96 {
			e.writer.legacyZone = &zone
		}
	}
}

func spellLegacyDate(dst, value []byte) ([]byte, error) {
	days, err := sparkcalendar.Days(signed(value))
	return spell.Date(dst, days), err
}

// legacyInstantSpeller reads INT96, or else a count with scale digits for each second.
func legacyInstantSpeller(zone *sparkcalendar.Zone, scale int) speller {
	perSecond := [...]int64{1, 1e3, 1e6, 1e9}[scale/3]

	return func(dst, value []byte) ([]byte, error) {
		at := time.Unix(signed(value)/perSecond, signed(value)%perSecond*(1e9/perSecond))
		if len(value) == 12 {
			at = time.Unix(splitInt96(value))
		}

		seconds, err := zone.Seconds(at.Unix())

		return spell.Instant(dst, seconds, int64(at.Nanosecond())), err
	}
}
