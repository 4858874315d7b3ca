package colconv

import (
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/mqbridge/mqb/message"
)

// fitField returns the text for a column or "refused", and the number of reported values.
func fitField(c *Converter, raw string, to *column, field Field) (text string, reported int) {
	c.Rounded.Report = func(string) { reported++ }
	value, _ := c.Read([]byte(raw), nil)
	fitted, err := c.FitField(value, to, field)
	if c.Rounded.End(err); err != nil {
		return "refused", reported
	}

	return string(fitted.Text), reported
}

func TestNegligibleDigitsAreRoundedOnlyByDefaultAndOutsideKeys(t *testing.T) {
	const postgres, mysql, sqlite, clickHouse = message.SystemPostgres, message.SystemMySQL, message.SystemSQLite, message.SystemClickHouse
	wideMoney, mysqlMoney := &column{Type: message.TypeDecimal, Size: 20, Scale: 2}, &column{Type: message.TypeFloat, Size: 32, Native: "float(7,2)"}

	for _, e := range []struct {
		system message.System
		raw    string
		to     *column
		want   string
	}{
		{postgres, `"2026-12-31T23:59:59.9999996Z"`, instant, "2027-01-01 00:00:00"},
		{mysql, `"2026-12-31T23:59:59.9999996+01:00"`, timestamp, "2026-12-31 22:59:59.999999"},
		{postgres, `"2026-03-01T10:00:01.123456789Z"`, seconds, "refused"},
		{clickHouse, `"2026-03-01T10:00:01.123456789Z"`, instant, "refused"},
		{clickHouse, `"2026-03-01T10:00:01.1234567899Z"`, &column{Type: message.TypeInstant, Scale: 9}, "2026-03-01 10:00:01.123456789"},
		{postgres, `0.123456789`, single, "0.12345679"},
		{postgres, `16777217`, single, "refused"},
		{postgres, `1e-400`, double, "refused"},
		{sqlite, `0.33333333333333333333`, &column{Type: message.TypeFloat, Size: 64, Native: "real"}, "0.3333333333333333"},
		{sqlite, `12345678901234567.89`, money, "refused"},
		{mysql, `0.30000000000000004`, mysqlMoney, "0.3"},
		{mysql, `1.005`, mysqlMoney, "refused"},
		{mysql, `[0.33333333333333333333]`, &column{Type: message.TypeJSON, Native: "json"}, "refused"},
		{postgres, `0.30000000000000004`, money, "0.30"},
		{postgres, `0.30000000000000004`, &column{Type: message.TypeDecimal, Size: 20, Scale: 15}, "0.300000000000000"},
		{postgres, `"{0.30000000000000004}"`, moneyArray, "{0.30000000000000004}"},
		{postgres, `5.551115123125783e-17`, money, "0.00"},
		{postgres, `19.989999771118164`, money, "19.99"},
		{postgres, `1998.9999999999998`, int32Column, "1999"},
		{postgres, `1.005`, money, "refused"},
		{postgres, `1.0049999999999999`, money, "refused"},
		{postgres, `0.000000001`, money, "refused"},
		{postgres, `1.00000000000000000001`, money, "refused"},
		{postgres, `1000000000000.005`, wideMoney, "refused"},
	} {
		c, strict := &Converter{Target: e.system}, &Converter{Target: e.system, Settings: Settings{OnInexact: "fail"}}
		if got, reported := fitField(c, e.raw, e.to, Field{}); got != e.want || (reported == 1) == (got == "refused") {
			t.Errorf("%s into %s of %s: got %s and %d reports, want %s", e.raw, typeName(e.to), e.system, got, reported, e.want)
		}

		asKey, _ := fitField(c, e.raw, e.to, Field{IsKey: true})
		withFail, _ := fitField(strict, e.raw, e.to, Field{})
		if _, err := c.Convert([]byte(e.raw), nil, e.to); asKey != "refused" || withFail != "refused" || err == nil {
			t.Errorf("%s: %s as a key, %s with fail, and error %v in a sync", e.raw, asKey, withFail, err)
		}

		value, _ := c.Read([]byte(e.raw), nil)
		allocations := testing.AllocsPerRun(10, func() {
			_, err := c.FitField(value, e.to, Field{})
			c.Rounded.End(err)
		})
		if allocations > 0 && e.want != "refused" {
			t.Errorf("%s: %v allocations", e.raw, allocations)
		}
	}
}

func TestComputedAmountsFitIfTheirExactResultFits(t *testing.T) {
	t.Parallel()
	random, c := rand.New(rand.NewPCG(1, 2)), &Converter{Target: message.SystemPostgres}
	draw := func() (*big.Rat, float64) {
		// TestLargeComputedAmounts pins amounts of more than a million.
		cents := random.Int64N(int64(math.Pow10(1 + random.IntN(8))))
		return big.NewRat(cents, 100), float64(cents) / 100
	}

	for i := range 100_000 {
		exact, computed := draw()
		switch other, float := draw(); i % 4 {
		case 0:
			exact, computed = exact.Add(exact, other), computed+float
		case 1:
			exact, computed = exact.Sub(exact, other), computed-float
		case 2:
			percent := random.Int64N(300)
			exact, computed = exact.Mul(exact, big.NewRat(percent, 100)), computed*(float64(percent)/100)
		case 3:
			shares := 1 + random.Int64N(30)
			exact, computed = exact.Mul(exact, big.NewRat(1, shares)), computed/float64(shares)
		}

		raw := strconv.FormatFloat(computed, 'g', -1, 64)
		got, _ := fitField(c, raw, money, Field{})
		stored, isStored := new(big.Rat).SetString(got)
		if fits := new(big.Rat).Mul(exact, big.NewRat(100, 1)).IsInt(); fits != isStored || isStored && stored.Cmp(exact) != 0 {
			t.Fatalf("%s, which is %s, became %s", raw, exact.FloatString(8), got)
		}
	}
}

func TestADateWithOneReadingIsRead(t *testing.T) {
	t.Parallel()
	day := &column{Type: message.TypeDate, Native: "date"}
	for raw, want := range map[string][]string{
		`"03/25/2026"`: {"2026-03-25", "2026-03-25", "03/25/2026"},
		`"25.3.2026"`:  {"2026-03-25", "2026-03-25", "25.3.2026"},
		`"04/04/2026"`: {"2026-04-04", "2026-04-04", "04/04/2026"},
		`"03/25/26"`:   {"03/25/26", "refused", "03/25/26"},
		`"25/03/26"`:   {"refused", "refused", "refused"},
		`"03/04/2026"`: {"refused", "refused", "refused"},
	} {
		for i, system := range sqlSystems {
			for setting, want := range map[string]string{"": want[i], "round": want[i], "fail": "refused"} {
				c := &Converter{Target: system, Settings: Settings{OnInexact: setting}}
				if got, reported := fitField(c, raw, day, Field{IsKey: true}); got != want || reported > 0 {
					t.Errorf("%s into %s with on_inexact %q: got %s and %d reports, want %s", raw, system, setting, got, reported, want)
				}
			}
		}
	}

	c := &Converter{Target: message.SystemPostgres}
	value, _ := c.Read([]byte(`"03/25/2026"`), germanCell)
	if got, err := c.FitField(value, day, Field{}); err == nil {
		t.Errorf("a date against csv.date_format became %s", got.Text)
	}
}

func TestLargeComputedAmounts(t *testing.T) {
	t.Parallel()
	wideMoney := &column{Type: message.TypeDecimal, Size: 20, Scale: 2}
	for _, e := range []struct {
		a, b float64
		want string
	}{
		{1000000000.1, 1000000000.2, "2000000000.30"},
		{1000000000.1, -1000000000, "refused"},
		{10000000000000.1, 0.2, "refused"},
	} {
		raw := strconv.FormatFloat(e.a+e.b, 'g', -1, 64)
		if got, _ := fitField(&Converter{Target: message.SystemPostgres}, raw, wideMoney, Field{}); got != e.want {
			t.Errorf("%s became %s, want %s", raw, got, e.want)
		}
	}
}
