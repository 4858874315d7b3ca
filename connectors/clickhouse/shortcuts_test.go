package clickhouse

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/changes"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/db/clickhouse/clickhousejson"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

func TestPlainNumbersAreThoseOfTheConverter(t *testing.T) {
	t.Parallel()
	const letters = "0001234567899999-.e+ "
	random := rand.New(rand.NewPCG(1, 2))
	var texts []string
	for n := range 80 {
		texts = append(texts, strings.Repeat("9", n), "-"+strings.Repeat("9", n), "0."+strings.Repeat("9", n))
	}

	for range 20_000 {
		text := make([]byte, random.IntN(20))
		for i := range text {
			text[i] = letters[random.IntN(len(letters))]
		}

		texts = append(texts, string(text))
	}

	for _, typ := range []string{"Int8", "UInt8", "Int16", "Int32", "Int64", "Nullable(UInt64)", "Int128", "Int256", "Float32", "Float64"} {
		column := clickhouse.DescribeColumn("n", typ)
		for _, text := range texts {
			checkPlainNumber(t, []byte(`"`+text+`"`), &column)
			if jsontext.IsNumber([]byte(text)) {
				checkPlainNumber(t, []byte(text), &column)
			}
		}
	}
}

func checkPlainNumber(t *testing.T, raw []byte, column *message.Column) {
	t.Helper()
	got := plainValue(raw, column)
	if got == nil {
		return
	}

	if column.Type == message.TypeFloat && jsontext.IsNumber(got) {
		number, _ := strconv.ParseFloat(string(got), 64)
		got = strconv.AppendFloat(nil, number, 'g', -1, 64)
	}

	var encoder clickhousejson.Encoder
	encoder.Target, encoder.OnInexact = message.SystemClickHouse, "fail"
	value, _ := encoder.Read(raw, nil)
	if want, err := encoder.AppendValue(nil, value, column, 0); err != nil || string(got) != string(want) {
		t.Fatalf("%s in %s: got %s, want %s (%v)", raw, column.Native, got, want, err)
	}
}

func TestAPayloadIsSplitAlikeAfterAnyOther(t *testing.T) {
	t.Parallel()
	const usual = `{"a":1, "b\"": "x","c":[{}]}`
	payloads := []string{`{}`, `}`, `{"a":1}`, usual + usual}
	for _, depth := range []int{jsontext.MaxDepth - 1, jsontext.MaxDepth} {
		payloads = append(payloads, strings.Replace(usual, "1", strings.Repeat("[", depth)+"1"+strings.Repeat("]", depth), 1))
	}

	for at := range len(usual) {
		payloads = append(payloads, usual[:at], usual[:at]+usual[at+1:])
		for _, letter := range strings.Split("{}[],:\" \\a1\xff", "") {
			payloads = append(payloads, usual[:at]+letter+usual[at:], usual[:at]+letter+usual[at+1:])
		}
	}

	split := func(previous, payload string) string {
		encoder := rowEncoder{writer: &writer{sink: &sink{}}, target: &target{finder: changes.NewColumnNames(nil)}}
		encoder.splitPayload([]byte(previous))
		if !encoder.splitPayload([]byte(payload)) {
			return "refused"
		}

		return fmt.Sprint(encoder.layout)
	}
	for _, payload := range payloads {
		if got, want := split(usual, payload), split("", payload); got != want {
			t.Errorf("%.80s: got %.200s, want %.200s", payload, got, want)
		}
	}
}
