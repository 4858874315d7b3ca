package sqlx

import (
	"bytes"
	"encoding/json"
	"math"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/connectors/convert"
	"github.com/mqbridge/mqb/message"
)

// FuzzPlainValues checks that the fast path passes no value that package convert refuses.
func FuzzPlainValues(f *testing.F) {
	for _, text := range []string{
		"", " ", "1", "-32769", "1.005", "1.50", "16777217", "9007199254740993", "1.", ".5", "1.2.3", "-0", "-123456789.012345", "0.30000000000000004", "abc ", "true", "2024-02-30", "2024-06-01",
		"2024-06-01T12:00:00Z", "2024-06-01 12:00:00.5+00", "2024-06-01 12:00:00.5", "2024-06-01T12:00:00.1234567Z", "2024-06-01T12:00:00+02:00",
	} {
		f.Add(text)
	}

	columns := []message.Column{
		{Type: message.TypeText, Size: 3}, {Type: message.TypeBool}, {Type: message.TypeInt, Size: 16}, {Type: message.TypeInt, Size: 64},
		{Type: message.TypeFloat, Size: 32}, {Type: message.TypeFloat, Size: 64}, {Type: message.TypeDecimal, Size: 4, Scale: 2},
		{Type: message.TypeDate}, {Type: message.TypeTimestamp}, {Type: message.TypeInstant, Scale: microDigits}, {Type: message.TypeJSON},
	}
	f.Fuzz(func(t *testing.T, text string) {
		raw, _ := json.Marshal(text)
		if got, ok := parseDouble([]byte(text)); ok {
			if want, err := strconv.ParseFloat(text, 64); err != nil || math.Float64bits(got) != math.Float64bits(want) {
				t.Errorf("%s is %v, want %v", text, got, want)
			}
		}

		converter := convert.Converter{Target: message.SystemPostgres}
		for i := range columns {
			if to := (columnType{column: &columns[i]}); bytes.IndexByte(raw, '\\') >= 0 || !to.keeps([]byte(text)) {
				continue
			}

			if _, err := converter.Convert(raw, nil, &columns[i]); err != nil {
				t.Errorf("%s: %v", columns[i].Type, err)
			}
		}
	})
}
