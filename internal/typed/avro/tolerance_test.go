package avro

import (
	"testing"

	"github.com/mqbridge/mqb/internal/typed"
	"github.com/mqbridge/mqb/message"
)

func TestAUnionRoundsOnlyIfNoBranchIsExact(t *testing.T) {
	for _, test := range []struct {
		field, want string
		reports     int
	}{
		{`["null","float"]`, `{"a":0.12345679}`, 1},
		{`["int","float"]`, `{"a":0.12345679}`, 1},
		{`["float","string"]`, `{"a":"0.123456789"}`, 0},
	} {
		codec, reports := mustParse(t, recordOf("R", "a "+test.field)).NewCodec(), map[string]int{}
		typed.Tolerance{IsOn: true, Report: func(field string) { reports[field]++ }}.Apply(codec)

		data, err := codec.Encode(nil, []byte(`{"a":0.123456789}`), message.Row{})
		if got, _ := codec.Decode(nil, data); string(got) != test.want || reports["a"] != test.reports {
			t.Errorf("%s: got %s, %v, and reported %v", test.field, got, err, reports)
		}
	}
}
