package parquetread

import (
	"bytes"
	"encoding/binary"
	"slices"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/format"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/arrowschema"
	"github.com/mqbridge/mqb/internal/typed/sparkcalendar"
	"github.com/mqbridge/mqb/message"
)

func (f testFile) withMetadata(pairs ...string) testFile {
	var entries []fields
	for pair := range slices.Chunk(pairs, 2) {
		entries = append(entries, fields{1: pair[0], 2: pair[1]})
	}

	return f.withFooter(fields{5: entries}.with(f.footer))
}

func sparkSchema(typ string) string {
	return `{"type":"struct","fields":[{"name":"dropped","type":"long"},{"name":"v","type":` + typ + `}]}`
}

func TestSparkZonesAndCalendars(t *testing.T) {
	const version, zone = sparkcalendar.VersionKey, sparkcalendar.ZoneKey

	value := func(element fields, data []byte) testFile { return oneColumn(element, 1, plainPage(1, data)) }
	days := func(stored string) int32 {
		at, _ := time.Parse(time.DateOnly, stored)
		return int32(at.Unix() / 86400)
	}
	date := func(stored string) testFile { return value(number.as(deprecated.Date), int32s(days(stored))) }
	int96 := func(stored string) testFile {
		return value(leaf("v", required, format.Int96), int32s(1000, 0, days(stored)+2440588))
	}
	long, micros := leaf("v", required, format.Int64), binary.LittleEndian.AppendUint64(nil, uint64(int64(days("1582-10-15"))*86400e6-1))

	_, noSuchDay := sparkcalendar.Days(-1 << 31)
	_, oldTime := sparkcalendar.Zone{}.Seconds(-1 << 40)
	refused := `refused: the field "v" `
	plainVariant := variantFile(variantNameA, "\x0c\x07")
	plainVariant.schema[0] = group("v", required, 2)

	checkExamples(t, []example{
		{"instant", int96("1500-06-15").withMetadata(version, "3.1.1", sparkSchemaKey, sparkSchema(`"timestamp"`)), `{"v":"1500-06-15T00:00:00.000001Z"}`},
		{"Spark 3 date", date("1500-06-25").withMetadata(version, "3.0.1"), `{"v":"1500-06-25"}`},
		{"Spark 2 date", date("1500-06-25").withMetadata(version, "2.4.8"), `{"v":"1500-06-15"}`},
		{"no version", date("1500-06-25").withFooter(fields{6: "parquet-mr version 1.8.3"}).withMetadata(sparkSchemaKey, sparkSchema(`"date"`)), `{"v":"1500-06-15"}`},
		{"first day", date("0000-12-30").withMetadata(sparkcalendar.LegacyKey, ""), `{"v":"0001-01-01"}`},
		{"first Gregorian day", date("1582-10-15").withMetadata(sparkcalendar.LegacyKey, ""), `{"v":"1582-10-15"}`},
		{"Julian leap day", date("1500-03-10").withMetadata(sparkcalendar.LegacyKey, ""), refused + noSuchDay.Error()},
		{"last Julian instant", value(long.as(deprecated.TimestampMicros), micros).withMetadata(sparkcalendar.LegacyKey, "", zone, "UTC"), `{"v":"1582-10-04T23:59:59.999999Z"}`},
		{"timestamp_ntz", value(long.with(fields{10: fields{8: fields{2: fields{2: fields{}}}}}), micros).withMetadata(sparkcalendar.LegacyKey, ""), `{"v":"1582-10-14T23:59:59.999999"}`},
		{"UTC", int96("1500-06-25").withMetadata(sparkcalendar.LegacyInt96Key, "", zone, "UTC"), `{"v":"1500-06-15T00:00:00.000001Z"}`},
		{"today's offset", int96("1899-12-30").withMetadata(sparkcalendar.LegacyInt96Key, "", zone, "Europe/Berlin"), `{"v":"1899-12-30T00:00:00.000001Z"}`},
		{"local mean time", int96("1880-01-01").withMetadata(sparkcalendar.LegacyInt96Key, "", zone, "Europe/Berlin"), refused + oldTime.Error()},
		{"disputed zone", int96("1899-12-30").withMetadata(sparkcalendar.LegacyInt96Key, "", zone, "Africa/Lome"), refused + oldTime.Error()},
		{"unknown zone", int96("1500-06-25").withMetadata(version, "3.0.1"), refused + oldTime.Error()},
		{"variant", plainVariant.withMetadata(sparkSchemaKey, sparkSchema(`"variant"`)), `{"v":7}`},
	})
}

var intMap = oneRecord([]fields{list.as(deprecated.Map), group("map", repeated, 2), intLeaf("x", required), intLeaf("y", required)}, oneTwo, oneTwo)

const sparkMonthsMap = `{"type":"map","keyType":"integer","valueType":"interval year to month"}`

func TestNumbersGetTheUnitsOfTheirWriters(t *testing.T) {
	plain := oneColumn(number, 1, plainPage(1, int32s(1)))
	unknown := message.Unit{Type: message.TypeOther}

	for name, test := range map[string]struct {
		file testFile
		want message.Unit
	}{
		"integer":       {plain.withMetadata(sparkSchemaKey, sparkSchema(`"integer"`)), message.Unit{}},
		"minutes":       {plain.withMetadata(sparkSchemaKey, sparkSchema(`"interval minute"`)), message.Unit{Type: message.TypeInterval, Tick: time.Microsecond}},
		"map of months": {intMap.withMetadata(sparkSchemaKey, sparkSchema(sparkMonthsMap)), message.Unit{Type: message.TypeInterval, Tick: message.TickMonth}},
		"damaged":       {plain.withMetadata(arrowschema.Key, "AAAA"), unknown},
		"future":        {oneColumn(number.with(fields{10: fields{999: fields{}}}), 1, plainPage(1, int32s(1))), unknown},
	} {
		file := test.file.bytes()

		reader, err := Open(bytes.NewReader(file), int64(len(file)), typed.Place{}, smallLimits)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		column := &reader.Table().Columns[0]
		if column.Nested != nil {
			column = column.Nested.Element
		}

		if reader.Close(); column.Unit != test.want {
			t.Errorf("%s: got %#v, want %#v", name, column.Unit, test.want)
		}
	}
}

// polarsInt128 is the Arrow schema that polars writes for a column v of Int128.
const polarsInt128 = "/////3YAAAAEAAAA8v///xQAAAAEAAEAAAAKAAsACAAKAAQA+P///wwAAAAIAAgAAAAEAAEAAAAEAAAA7P///zgAAAAgAAAAGAAA" +
	"AAECAAAQABIABAAQABEACAAAAAwAAAAAAPT///+AAAAAAQAAAAgACQAEAAgAAQAAAHYA"

func TestInt128OfPolars(t *testing.T) {
	file := oneColumn(leaf("v", required, format.FixedLenByteArray).with(fields{2: 16}), 2, plainPage(2, int32s(-2, -1, -1, -1, 0, 0, 1, 0)))
	checkExamples(t, []example{{"Int128", file.withMetadata(arrowschema.Key, polarsInt128), `{"v":"-2"} {"v":"18446744073709551616"}`}})
}

func FuzzMetadata(f *testing.F) {
	f.Add(polarsInt128, sparkSchema(sparkMonthsMap))
	f.Fuzz(func(t *testing.T, arrow, spark string) {
		checkAnyBytes(t, intMap.withMetadata(arrowschema.Key, arrow, sparkSchemaKey, spark).bytes())
	})
}
