package mongodb

import (
	"bytes"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/mqbridge/mqb/internal/text/jsontext"
)

// toBSON converts a JSON object like a raw payload.
func toBSON(text string) (bson.Raw, error) {
	doc, _, err := appendObject(nil, []byte(text), jsontext.SkipSpace([]byte(text), 0), 0, nil)
	return doc, err
}

// The driver's own conversion is the reference, except for numbers that it would round. TestNumbersKeepEveryDigit,
// TestDocumentsThatMongoDBCannotStoreAreRefused and TestWhatTheComparisonWithTheDriverLeavesOut pin the texts that are not compared.
func FuzzJSONBecomesTheBSONOfTheDriver(f *testing.F) {
	for _, text := range []string{
		`{}`, ` { "a" : [ ] , "b" : { } } `, `{"a":1,"b":-2147483649,"c":1.5,"d":1e3,"e":true,"f":false,"g":null}`,
		`{"a":"x\u00e9\n\"","\u0062":[1,[2,{"c":"d"}],"é"]}`, `{"i":{"$oid":"65a1b2c3d4e5f60718293a4b"},"d":{"$date":"2026-01-02T03:04:05.006Z"}}`,
		`{"n":{"$numberLong":"5"},"m":{"$numberDecimal":"1.10"},"o":{"$unknown":1},"u":{"$uuid":"00112233-4455-6677-8899-aabbccddeeff"}}`,
	} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		i := jsontext.SkipSpace([]byte(text), 0)
		if !jsontext.Valid([]byte(text)) || text[i] != '{' || strings.ContainsAny(text, "$\\") && !strings.Contains(text, `{"$`) {
			return
		}

		var want bson.Raw
		if err := bson.UnmarshalExtJSON([]byte(text), false, &want); err != nil {
			return
		}

		got, err := toBSON(text)
		if err != nil {
			return
		}

		if err := got.Validate(); err != nil {
			t.Fatalf("%s: %v", text, err)
		}

		if !bytes.Equal(got, want) && !strings.ContainsAny(text, ".eE-") && !strings.Contains(got.String(), "$numberDecimal") {
			t.Errorf("%s becomes\n%v, want\n%v", text, got, want)
		}

		// Back to JSON, and to the same document again.
		again, err := toBSON(string(appendJSON(nil, bson.RawValue{Type: bson.TypeEmbeddedDocument, Value: got})))
		if err != nil || !bytes.Equal(again, got) && !strings.Contains(text, "$") {
			t.Errorf("%s becomes\n%v, then\n%v (%v)", text, got, again, err)
		}
	})
}

// Each document is stored, and read again as JSON.
func TestWhatTheComparisonWithTheDriverLeavesOut(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`{"$oid":"65a1b2c3d4e5f60718293a4b"}`:       `{"$oid":"65a1b2c3d4e5f60718293a4b"}`,
		`{"a":{"b":1,"$numberLong":"5"}}`:           `{"a":{"b":1,"$numberLong":"5"}}`,
		`{"a":{ "$numberLong":"5"}}`:                `{"a":5}`,
		`{"a":{"\u0024numberLong":"5"}}`:            `{"a":{"$numberLong":"5"}}`,
		`{"a":{"$numberInt":"5"}}`:                  `{"a":5}`,
		`{"a":{"$unknown":123456789012345678901}}`:  `{"a":{"$unknown":1.2345678901234568e+20}}`,
		`{"a":"\ud800"}`:                            "{\"a\":\"\ufffd\"}",
		`{"a":-0.0}`:                                `{"a":-0.0}`,
		`{"a":1e-400}`:                              `{"a":0.0}`,
		`{"a":0.12345678901234567891}`:              `{"a":0.12345678901234568}`,
		`{"a":12345678901234567890123456789012345}`: `{"a":1.234567890123457e+34}`,
	} {
		doc, err := toBSON(text)
		if err != nil {
			t.Errorf("%s: %v", text, err)
		} else if got := appendJSON(nil, bson.RawValue{Type: bson.TypeEmbeddedDocument, Value: doc}); string(got) != want {
			t.Errorf("%s became %s, want %s", text, got, want)
		}
	}
}

func TestNumbersKeepEveryDigit(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		`1`: `{"$numberInt":"1"}`, `-0`: `{"$numberInt":"0"}`, `2147483648`: `{"$numberLong":"2147483648"}`, `1.0`: `{"$numberDouble":"1.0"}`,
		`9223372036854775808`: `{"$numberDecimal":"9223372036854775808"}`, `1E2`: `{"$numberDouble":"100.0"}`,
	} {
		doc, err := toBSON(`{"n":` + text + `}`)
		if got := doc.Lookup("n").String(); err != nil || got != want {
			t.Errorf("%s is %s (%v), want %s", text, got, err, want)
		}
	}

	if _, err := toBSON(`{"n":1e999}`); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("1e999: %v", err)
	}
}

func TestDocumentsThatMongoDBCannotStoreAreRefused(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		strings.Repeat(`{"a":`, 101) + "1" + strings.Repeat("}", 101):             "nested deeper",
		`{"a":` + strings.Repeat(`[`, 101) + "1" + strings.Repeat("]", 101) + `}`: "nested deeper",
		`{"a\u0000b":1}`:         "NUL",
		`{"a":{"$oid":"short"}}`: "extended JSON",
	} {
		if _, err := toBSON(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.40s: %v, want %q", text, err, want)
		}
	}
}

// Whatever an output stores, an input must read as JSON.
func FuzzDocumentsAreReadAsJSON(f *testing.F) {
	f.Add(`{"a":[1,2.0,"\u0000",null],"b":{"$date":"2026-01-02T03:04:05Z"},"c":{"$numberDouble":"NaN"},"d":{"$minKey":1}}`)
	f.Fuzz(func(t *testing.T, text string) {
		if !jsontext.Valid([]byte(text)) || text[0] != '{' {
			return
		}

		doc, err := toBSON(text)
		if err != nil {
			return
		}

		value := bson.RawValue{Type: bson.TypeEmbeddedDocument, Value: doc}
		sortKey(nil, value)
		if read := appendJSON(nil, value); !jsontext.Valid(read) {
			t.Errorf("%s", read)
		}
	})
}
