package spell

import (
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/rows/colconv"
	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

func TestSpellings(t *testing.T) {
	t.Parallel()
	for want, got := range map[string][]byte{
		`"0001-01-01"`:                           Date(nil, -719162),
		`"0001-12-31 BC"`:                        Date(nil, -719163),
		`"5881580-07-11"`:                        Date(nil, math.MaxInt32),
		`"12:00:00.05"`:                          Time(nil, 43200, 5e7),
		`"-100:00:00.25"`:                        Time(nil, -360000, -25e7),
		`"-2562047788015215:30:08"`:              Time(nil, math.MinInt64, 0),
		`"1969-12-31T23:59:59.999999999"`:        Timestamp(nil, 0, -1),
		`"0001-12-31T00:00:00Z BC"`:              Instant(nil, -719163*secondsPerDay, 0),
		`"1 year 2 mons 3 days 04:05:06.5"`:      Interval(nil, 14, 3, 14706, 5e8),
		`"-1 mons +1 day"`:                       Interval(nil, -1, 1, 0, 0),
		`"-2 days +00:00:01"`:                    Interval(nil, 0, -2, 1, 0),
		`"00:00:00"`:                             Interval(nil, 0, 0, 0, 0),
		`"-0.050"`:                               Decimal(nil, -50, 3),
		`"-9223372036854775808"`:                 Decimal(nil, math.MinInt64, 0),
		`-0.0`:                                   Float64(nil, math.Copysign(0, -1)),
		`"NaN"`:                                  Float64(nil, math.NaN()),
		`"Infinity"`:                             Float64(nil, math.Inf(1)),
		`"-Infinity"`:                            Float32(nil, float32(math.Inf(-1))),
		`1.1`:                                    Float32(nil, 1.1),
		`"/wA="`:                                 Base64(nil, []byte{255, 0}),
		`"30313233-3435-3637-3839-616263646566"`: UUID(nil, [16]byte([]byte("0123456789abcdef"))),
	} {
		if string(got) != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestOutputsReadMomentsOfAllYears(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 1))
	check := func(text []byte, typ message.Type, want time.Time) {
		value, err := new(colconv.Converter).Read(text, &message.Column{Type: typ})
		moment, _ := value.Moment()
		if got, _ := moment.Time(); err != nil || value.Type != typ || !got.Equal(want) {
			t.Fatalf("%s is read as the %s %v (%v), want %v", text, value.Type, got, err, want)
		}
	}

	for range 20000 {
		seconds, nanos := int64(random.Uint64())>>(10+random.IntN(30)), int64(random.Uint64())>>random.IntN(64)
		check(Timestamp(nil, seconds, nanos), message.TypeTimestamp, time.Unix(seconds, nanos))
		check(Instant(nil, seconds, nanos), message.TypeInstant, time.Unix(seconds, nanos))
		check(Date(nil, seconds/secondsPerDay), message.TypeDate, time.Unix(seconds-seconds%secondsPerDay, 0))
	}
}

func TestFloatsAreShortest(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(2, 2))
	for range 50000 {
		short := float64(int64(random.Uint64())>>random.IntN(64)) / math.Pow10(random.IntN(9))
		for _, f := range []float64{short, math.Nextafter(short, 0)} {
			if got, want := Float64(nil, f), jsontext.AppendFloat(nil, f); string(got) != string(want) {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
	}
}

func TestDecimalsAgreeWithBigNumbers(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(3, 3))
	for range 20000 {
		data, scale := make([]byte, random.IntN(1+random.IntN(90))), random.IntN(40)
		for i := range data {
			data[i] = []byte{0, 0, 0, 0xff, 0x80, byte(random.Uint32())}[random.IntN(6)]
		}

		number := new(big.Int).SetBytes(data)
		if len(data) > 0 && data[0] >= 0x80 {
			number.Sub(number, new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))))
		}

		unit := new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(scale)), nil)
		want := "x" + strconv.Quote(new(big.Rat).SetFrac(number, unit).FloatString(scale))
		if got := DecimalBytes([]byte("x"), data, scale); string(got) != want {
			t.Fatalf("%x: got %s, want %s", data, got, want)
		}
	}
}

func FuzzTextIsExactOrRefused(f *testing.F) {
	for _, seed := range []string{"", `{"tier":"gold","tags":["a"]}`, "a long line\nwith \\ and é", "a long text\xff and more", "\xc3", strings.Repeat(`"\`, 70) + "é"} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		want := []byte("x")
		if utf8.Valid(text) {
			want = jsontext.AppendString(want, text)
		}

		if got, ok := Text(append(make([]byte, 0, 32), 'x'), text); ok != utf8.Valid(text) || string(got) != string(want) {
			t.Fatalf("got %s and %t, want %s", got, ok, want)
		}
	})
}

func TestNothingIsAllocated(t *testing.T) {
	buffer, data := make([]byte, 0, 1024), []byte("0123456789abcdef0123456789abcdef")
	allocations := testing.AllocsPerRun(10, func() {
		dst, _ := Text(buffer, data)
		dst = UUID(Base64(DecimalBytes(Decimal(dst, 1, 5), data, 9), data), [16]byte(data))
		Interval(Instant(Time(Date(Float64(dst, 1e-7), 1), 1, 1), 1, 1), 1, 1, 1, 1)
	})
	if allocations != 0 {
		t.Errorf("%v allocations", allocations)
	}
}

func BenchmarkText(b *testing.B) {
	for name, text := range map[string]string{"word": "Dmitri", "address": "someone.else@example.com.", "JSON": `{"tier":"silver","score":12.345,"tags":["vip","promo"]}`} {
		b.Run(name, func(b *testing.B) {
			buffer, data := make([]byte, 0, 1024), []byte(text)
			for b.Loop() {
				Text(buffer, data)
			}
		})
	}
}
