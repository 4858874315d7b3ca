package colconv

import (
	"testing"
	"time"

	"github.com/mqbridge/mqb/message"
)

func counting(typ message.Type, tick time.Duration) *column {
	return &column{Type: message.TypeInt, Size: 64, Unit: message.Unit{Type: typ, Tick: tick}}
}

var (
	microDuration  = counting(message.TypeInterval, time.Microsecond)
	secondDuration = counting(message.TypeInterval, time.Second)
	monthDuration  = counting(message.TypeInterval, message.TickMonth)
	epochDays      = counting(message.TypeDate, message.TickDay)
	epochMillis    = counting(message.TypeInstant, time.Millisecond)
	zonedClock     = &column{Type: message.TypeOther, Native: "time with time zone"}
)

var unitExamples = []example{
	{`90000000`, microDuration, interval, "00:01:30"},
	{`-1`, microDuration, interval, "-00:00:00.000001"},
	{`-9223372036854775808`, microDuration, interval, "-2562047788:00:54.775808"},
	{`-9223372036854775808`, secondDuration, interval, "error:counts seconds"},
	{`90.5`, secondDuration, interval, "error:counts seconds"},
	{`null`, microDuration, interval, "NULL"},
	{`90000000`, microDuration, int32Column, "90000000"},
	{`90000000`, microDuration, anyText, "90000000"},
	{`90000001`, microDuration, clock, "error:can't hold exactly"},
	{`20240131`, microDuration, date, "error:counts microseconds"},
	{`90000000`, microDuration, secondDuration, "90"},
	{`90000001`, microDuration, secondDuration, "error:doesn't fit"},
	{`9223372036855`, secondDuration, microDuration, "error:doesn't fit"},
	{`-14`, monthDuration, interval, "-14 mons"},
	{`1`, monthDuration, clock, "error:counts months"},
	{`19000`, epochDays, date, "2022-01-08"},
	{`19000`, epochDays, interval, "error:counts days since 1970"},
	{`2147483647`, epochDays, date, "error:doesn't fit"},
	{`-1`, epochMillis, instant, "1969-12-31 23:59:59.999"},
	{`1`, epochMillis, date, "error:can't hold exactly"},
	{`648`, counting(message.TypeOther, 0), interval, "error:unknown units"},
	{`120000`, counting(message.TypeTime, time.Millisecond), zonedClock, "server:00:02:00"},
	{`"10:00:00"`, &column{Type: message.TypeTime, InUTC: true}, zonedClock, "server:10:00:00+00"},
}

func TestNumbersWithUnitsBecomeTimesOrAreRefused(t *testing.T) {
	t.Parallel()
	checkExamples(t, &Converter{Target: message.SystemPostgres}, unitExamples)
	checkExamples(t, &Converter{Target: message.SystemClickHouse}, []example{{`19000`, epochDays, instant, "2022-01-08 00:00:00"}})
}

func TestInt96KeepsItsSpellingInSQLite(t *testing.T) {
	t.Parallel()
	from, to := &column{Type: message.TypeInstant, Native: "INT96"}, &column{Type: message.TypeTimestamp, Native: "datetime"}

	got, err := (&Converter{Target: message.SystemSQLite}).Convert([]byte(`"2024-07-01T12:00:00Z"`), from, to)
	if string(got.Text) != "2024-07-01T12:00:00" {
		t.Errorf("got %s, %v", got.Text, err)
	}
}
