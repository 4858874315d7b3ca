package avro

import (
	"testing"

	"github.com/mqbridge/mqb/internal/typed/codectest"
	"github.com/mqbridge/mqb/message"
)

func TestReferencesBecomePartOfTheSchema(t *testing.T) {
	city := recordOf("geo.City", `name "string","default":"Oslo"`)
	schema := mustParse(t, recordOf("shop.User", `home "geo.Address"`, `born "geo.City"`), city, recordOf("geo.Address", `city "City"`), city)

	if got := mustEncode(t, schema, `{"home":{"city":{}},"born":{"name":"A"}}`); string(got) != "\x08Oslo\x02A" {
		t.Errorf("got %q from %s", got, schema)
	}

	_, err := Parse(recordOf("User", `home "geo.Address"`))
	wantError(t, err, "geo.Address")
}

func TestSingleObjectHeader(t *testing.T) {
	// The fingerprint is the one that fastavro computes.
	schema := mustParse(t, `{"type":"int"}`)
	header := schema.AppendSingleObjectHeader(nil)
	fingerprint, rest, ok := CutSingleObjectHeader(append(header, 2))
	if string(header) != "\xc3\x01\x8f\x5c\x39\x3f\x1a\xd5\x75\x72" || !ok || fingerprint != schema.Fingerprint() || string(rest) != "\x02" {
		t.Errorf("the header %x gives %x, %x, %v", header, fingerprint, rest, ok)
	}

	if _, _, ok := CutSingleObjectHeader(header[:9]); ok {
		t.Error("a part of the header was accepted")
	}
}

func TestTable(t *testing.T) {
	table := mustParse(t, recordOf("R", `order `+orderSchema, `tags `+arrayOf(`["null","bytes"]`), `grid `+arrayOf(arrayOf(`"float"`)),
		`prices {"type":"map","values":`+money+`}`, `parent ["null","R"]`)).Table()

	want := "order {id integer(64,0), customer text, email text?, total decimal(6,2), weight float(64,0), paid boolean, " +
		"at timestamp with time zone(0,6), color enum[RED BLUE], items list<{sku json, count integer(32,0)}>}, " +
		"tags array<bytes in base64?>, grid list<array<float(32,0)>>, prices map<text, decimal(6,2)>, parent json?"
	if got := codectest.Describe(table.Columns); got != want {
		t.Errorf("got %s", got)
	}
}

func TestDerivedSchemaHoldsTheRows(t *testing.T) {
	inner := &message.Nested{Fields: []message.Column{{Name: "n", Type: message.TypeInt, Size: 32, Unsigned: true}}}
	table := &message.Table{Columns: []message.Column{
		{Name: "id", Type: message.TypeInt, Size: 64, Unsigned: true},
		{Name: "any", Type: message.TypeDecimal},
		{Name: "hundreds", Type: message.TypeDecimal, Size: 2, Scale: -2},
		{Name: "state", Type: message.TypeEnum, Labels: []string{"on hold"}},
		{Name: "clock", Type: message.TypeTime, Scale: 9},
		{Name: "doc", Type: message.TypeJSON},
		{Name: "days", Type: message.TypeArray, Element: &message.Column{Type: message.TypeDate}},
		{Name: "a_b", Type: message.TypeJSON, Nested: inner},
		{Name: "a", Type: message.TypeJSON, Nested: &message.Nested{Fields: []message.Column{{Name: "b", Type: message.TypeJSON, Nested: inner}}}},
	}}
	const payload = `{"id":"18446744073709551615","any":"NaN","hundreds":"9900","state":"on hold","clock":"01:02:03.000000004","doc":"1",` +
		`"days":["0044-03-15 BC",null],"a_b":null,"a":{"b":{"n":4294967295}}}`

	schema, err := Derive(table, "shop.Order")
	if err != nil {
		t.Fatal(err)
	}

	data, err := schema.NewCodec().Encode(nil, []byte(payload), message.Row{Table: table})
	if got, _ := schema.NewCodec().Decode(nil, data); string(got) != payload || schema.Name() != "shop.Order" {
		t.Errorf("got %s, %v", got, err)
	}

	_, err = Derive(table, "my-topic")
	wantError(t, err, `record name "my-topic"`)

	inner.Fields[0].Name = "unit price"
	_, err = Derive(table, "")
	wantError(t, err, `field name "unit price"`)
}

func TestABitOfMySQLIsDerivedAsANumber(t *testing.T) {
	table := &message.Table{Columns: []message.Column{
		{Name: "byte", Type: message.TypeBits, Size: 8, Spelling: message.SpellingHex},
		{Name: "word", Type: message.TypeBits, Size: 64, Spelling: message.SpellingHex},
	}}
	schema, err := Derive(table, "")
	if err != nil {
		t.Fatal(err)
	}

	data, err := schema.NewCodec().Encode(nil, []byte(`{"byte":"10","word":"ffffffffffffffff"}`), message.Row{Table: table})
	if got, _ := schema.NewCodec().Decode(nil, data); string(got) != `{"byte":16,"word":"18446744073709551615"}` {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestMistakesInSchemasAreNamed(t *testing.T) {
	for schema, want := range map[string]string{
		recordOf("R", `a "int"`, `a "int"`):              `two fields with the name "a"`,
		recordOf("R", `a "array"`):                       `array needs "items"`,
		recordOf("R", `a 5`):                             "field a: a type must be",
		unionOf(paid, recordOf("shop.Paid")):             "two different definitions",
		`["int",["long"]]`:                               "another union",
		`["int","int"]`:                                  "another int",
		`{"type":"fixed","name":"F","size":-1}`:          "size of fixed F",
		`{"type":"enum","name":"E","symbols":["A","A"]}`: "different strings",
		`"int" /* open`:                                  "not JSON",
	} {
		_, err := Parse(schema)
		wantError(t, err, want)
	}
}

func TestHalfASurrogatePairIsHashedAsTheReplacementCharacter(t *testing.T) {
	fingerprint := func(namespace string) uint64 {
		return mustParse(t, `{"type":"fixed","name":"F","size":1,"namespace":"`+namespace+`"}`).Fingerprint()
	}

	if got := fingerprint(`\ud800`); got != fingerprint(`\ufffd`) || got == fingerprint("?") {
		t.Errorf("the fingerprint is %x", got)
	}
}
