package wire

import (
	"bytes"
	"slices"
	"testing"
)

func TestIndexesAreZigzagNumbersAfterTheirCount(t *testing.T) {
	for encoded, want := range map[string][]int{"\x00": {0}, "\x02\x02": {1}, "\x04\x00\x80\x01": {0, 64}} {
		got, rest, err := CutIndexes(nil, []byte(encoded+"body"))
		if err != nil || !slices.Equal(got, want) || string(rest) != "body" || string(AppendIndexes(nil, want)) != encoded {
			t.Errorf("%q gives %v, %q, %v", encoded, got, rest, err)
		}
	}

	for _, damaged := range []string{"", "\x01", "\x02", "\x02\x01", "\xfe\xff\xff\xff\x0f"} {
		if _, _, err := CutIndexes(nil, []byte(damaged)); err == nil {
			t.Errorf("%q was accepted", damaged)
		}
	}
}

func FuzzHeader(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x00\x07\x04\x00\x02body"))
	f.Add([]byte("\x010123456789abcdef\x00"))
	f.Add([]byte("\x00\x00\x00\x00\x00"))
	f.Fuzz(func(t *testing.T, data []byte) {
		id, rest, ok := CutID(data)
		if BeginsWithID(data) != (ok && id.IsLikely()) {
			t.Fatal("BeginsWithID and CutID disagree")
		}

		if ok && !bytes.Equal(append(id.Append(nil), rest...), data) {
			t.Fatalf("id %s is written differently", id)
		}

		indexes, body, err := CutIndexes(nil, rest)
		if err != nil {
			return
		}

		again, _, err := CutIndexes(nil, AppendIndexes(nil, indexes))
		if err != nil || !slices.Equal(again, indexes) || slices.Min(indexes) < 0 || len(indexes) > maxIndexes || !bytes.HasSuffix(rest, body) {
			t.Fatalf("%v comes back as %v, %v", indexes, again, err)
		}
	})
}
