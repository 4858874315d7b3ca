package debezium

import (
	"bytes"
	"math/big"
	"testing"
)

// FuzzDecimals compares both directions with math/big.
func FuzzDecimals(f *testing.F) {
	for _, unscaled := range []string{"\x00", "\x7f", "\x80", "\xff", "\x00\x80", "\xff\x7f", "\x00\x8a\xc7\x23\x04\x89\xe8\x00\x00", "\x80" + string(make([]byte, 40))} {
		f.Add([]byte(unscaled), uint8(0))
		f.Add([]byte(unscaled), uint8(20))
	}

	f.Fuzz(func(t *testing.T, unscaled []byte, scale uint8) {
		if len(unscaled) == 0 || len(unscaled) > 1000 {
			return
		}

		number := new(big.Int).SetBytes(unscaled)
		if unscaled[0] >= 0x80 {
			number.Sub(number, new(big.Int).Lsh(big.NewInt(1), uint(8*len(unscaled))))
		}

		var converter decimals
		want := new(big.Rat).SetFrac(number, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)).FloatString(int(scale))
		text, _ := converter.appendText(nil, bytes.Clone(unscaled), int(scale))
		if string(text) != want {
			t.Fatalf("%x became %s, want %s", unscaled, text, want)
		}

		if number.Sign() < 0 {
			number.Not(number)
		}

		parsed, _ := converter.parse(text)
		shortest := unscaled[len(unscaled)-(number.BitLen()/8+1):]
		if got := converter.appendUnscaled(nil, parsed); !bytes.Equal(got, shortest) {
			t.Fatalf("%s became %x, want %x", text, got, shortest)
		}
	})
}
