package avro

import (
	"bytes"
	"slices"
	"testing"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/internal/typed/connect"
	"github.com/mqbridge/mqb/internal/typed/sparkcalendar"
	"github.com/mqbridge/mqb/message"
)

var (
	microDuration = connectNamed("long", connect.TimePrefix+"MicroDuration")
	nanoDuration  = connectNamed("long", connect.TimePrefix+"NanoDuration")
)

const sparkMonths = `{"type":"int","spark.sql.catalyst.type":"interval year to month"}`

func TestColumnsGetWhatAnAnnotationMeans(t *testing.T) {
	interval := message.Column{Type: message.TypeInterval, Scale: 6}
	for _, test := range []struct {
		schema, data, json string
		to                 message.Column
		want               string // "" for a refusal
	}{
		{microDuration, long(90e6), "90000000", interval, "00:01:30"},
		{microDuration, long(90e6), "90000000", baseColumns[kindLong], "90000000"},
		{nanoDuration, long(90e9), "90000000000", interval, "00:01:30"},
		{sparkMonths, long(14), "14", interval, "14 mons"},
		{`{"type":"long","spark.sql.catalyst.type":"interval day"}`, long(86400e6), "86400000000", interval, "24:00:00"},
		{logical("long", "time-nanos"), long(1e9), "1000000000", message.Column{Type: message.TypeTime}, "00:00:01"},
		{logical("long", "date"), long(2), "2", message.Column{Type: message.TypeDate}, "1970-01-03"},
		{connectNamed("long", connect.TimePrefix+"Fortnights"), long(2), "2", interval, ""},
		{connectNamed("int", connect.NameYear), long(2024), "2024", interval, ""},
		{connectNamed("int", connect.NameDate), long(-622191234), `"infinity"`, message.Column{Type: message.TypeDate}, "infinity"},
		{connectNamed("bytes", connect.NameBits), "\x04\x01\x02", `"AQI="`, message.Column{Type: message.TypeBits, Size: 10, Padded: true}, "1000000001"},
		{connectNamed("bytes", connect.NameBits), "\x02\x01", `"AQ=="`, message.Column{Type: message.TypeBits}, ""},
	} {
		schema, converter := mustParse(t, test.schema), colconv.Converter{Target: message.SystemPostgres}
		payload := decodeNoted(t, schema.NewCodec(), test.data).Payload(0)
		if got, err := converter.Convert(payload, &schema.root.column, &test.to); string(payload) != test.json || string(got.Text) != test.want {
			t.Errorf("%s: %s became %s, %v", test.schema, payload, got.Text, err)
		}
	}
}

func TestNoTimeOfKafkaConnectIsABareNumber(t *testing.T) {
	for name, typ := range connect.Types {
		if typ.Column.Type == message.TypeInt || typ.Base != connect.Int32 && typ.Base != connect.Int64 {
			continue
		}

		for _, base := range []string{"int", "long", "double"} {
			if n := mustParse(t, connectNamed(base, name)).root; n.kind == n.base && !n.column.HasUnit() {
				t.Errorf("%s on a %s has no unit", name, base)
			}
		}
	}
}

func TestEncodingConvertsUnits(t *testing.T) {
	micros := mustParse(t, microDuration).root.column
	for _, test := range []struct {
		from           message.Column
		json, to, want string
	}{
		{micros, "90000000", nanoDuration, long(90e9)},
		{micros, "90000000", logical("int", "time-millis"), long(90e3)},
		{micros, "1000", duration, "\x00\x00\x00\x00\x00\x00\x00\x00\x01\x00\x00\x00"},
		{micros, "1", logical("long", "timestamp-millis"), ""},
		{message.Column{}, `"1 day 00:00:01"`, microDuration, long(86401e6)},
		{message.Column{}, `"1 mon"`, microDuration, ""},
		{message.Column{}, `"1 year"`, sparkMonths, long(12)},
		{message.Column{}, "150", connectDecimal(-2), ""},
		{message.Column{Type: message.TypeBits}, `"1000000001"`, connectNamed("bytes", connect.NameBits), "\x04\x01\x02"},
	} {
		row := message.Row{Table: &message.Table{Rest: &test.from}}
		if got, err := mustParse(t, recordOf("R", "a "+test.to)).NewCodec().Encode(nil, []byte(`{"a":`+test.json+"}"), row); string(got) != test.want {
			t.Errorf("%s as %s: got %q, %v", test.json, test.to, got, err)
		}
	}

	_, err := NewResolvingCodec(mustParse(t, microDuration), mustParse(t, nanoDuration))
	wantError(t, err, "can't be read as")

	derived, err := Derive(mustParse(t, recordOf("R", "a "+microDuration)).Table(), "")
	if err != nil || derived.Table().Columns[0].Unit != micros.Unit {
		t.Errorf("derived %v, %v", derived, err)
	}
}

func TestSparksLegacyCalendar(t *testing.T) {
	const julianYear1 = -719164

	file := append([]byte(Magic), long(2)...)
	for _, text := range []string{sparkcalendar.LegacyKey, "", sparkcalendar.ZoneKey, "UTC"} {
		file = appendBytes(file, []byte(text))
	}

	schema := recordOf("R", "day "+logical("int", "date"), "at "+logical("long", "timestamp-micros"))
	file = append(file, fileOf(t, schema, "none", randomSync, block{1, long(julianYear1) + long(julianYear1*86400e6+5)})[len(Magic):]...)

	const want = `{"day":"0001-01-01","at":"0001-01-01T00:00:00.000005Z"}`
	if got, _, err := readFile(file, typed.Place{}, Options{}); !slices.Equal(got, []string{want}) {
		t.Fatalf("got %s, %v", got, err)
	}

	header, _ := ReadHeader(bytes.NewReader(file), int64(len(file)))
	_, err := header.Schema.NewCodec().Encode(nil, []byte(want), message.Row{})
	wantError(t, err, "field day would mean another time")
}
