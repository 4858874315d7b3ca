package stepgen

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

type recordMaker struct {
	dice
	fields []field
	// onlyText puts ordinary numbers and booleans in quotes, as in JSON that was made of CSV.
	onlyText bool
}

// member has a name and a value, both as JSON.
type member struct{ name, value string }

// ordinaryValue returns a value without quotes. It needs no escapes.
func (r recordMaker) ordinaryValue(k kind) string {
	at := time.Unix(1_577_836_800+r.Int64N(6*365*86_400), 0).UTC()

	switch k {
	case integer:
		return strconv.Itoa(r.IntN(pick(r.dice, 10, 10, 1000, 1_000_000)))
	case decimal:
		return fmt.Sprintf("%d.%02d", r.IntN(pick(r.dice, 3, 100, 1000)), r.IntN(100))
	case country:
		return pick(r.dice, "DE", "DE", "DE", "US", "JP", "FR", "br")
	case boolean:
		return strconv.FormatBool(r.chance(80))
	case isoTime:
		return at.Format(time.RFC3339)
	case localTime:
		return at.Format("02.01.2006 15:04")
	case unixTime:
		return strconv.FormatInt(at.Unix(), 10)
	}

	return pick(r.dice, "Ada", "Greta", "Hiro Tanaka", "mara", fmt.Sprintf("ada%d@example.com", r.IntN(1000)), "Call back after 5 pm, please")
}

// oddValue returns JSON, or nearly JSON. Most are other spellings of the kind.
func (r recordMaker) oddValue(k kind) string {
	switch {
	case r.chance(20):
		return pick(r.dice, pick(r.dice, oddValues...), pick(r.dice, oddValues...), r.oddNumber(), `"`+pick(r.dice, oddTexts...)+`"`)
	case k == integer || k == decimal || k == unixTime:
		return pick(r.dice, r.oddNumber(), r.oddNumber(), r.oddNumber(), `"`+r.oddNumber()+`"`)
	case k == isoTime || k == localTime:
		return `"` + r.oddTime() + `"`
	}

	return `"` + pick(r.dice, oddTexts...) + `"`
}

func (r recordMaker) oddNumber() string {
	if r.chance(50) {
		return pick(r.dice, oddNumbers...)
	}

	number := pick(r.dice, "", "", "-") + pick(r.dice, "0", strconv.Itoa(1+r.IntN(9))+r.digits(r.IntN(pick(r.dice, 3, 11, 22))))
	if r.chance(60) {
		number += "." + r.digits(1+r.IntN(pick(r.dice, 3, 11, 30))) + pick(r.dice, "", "", "0", "000")
	}

	if r.chance(15) {
		number += pick(r.dice, "e", "E", "e+", "e-") + strconv.Itoa(r.IntN(30))
	}

	return number
}

func (r recordMaker) digits(count int) string {
	digits := make([]byte, count)
	for i := range digits {
		digits[i] = pick(r.dice, []byte("00123456789")...)
	}

	return string(digits)
}

// oddTime returns a listed time, or one in the usual form whose parts are at or beyond their limits.
func (r recordMaker) oddTime() string {
	if r.chance(50) {
		return pick(r.dice, oddTimes...)
	}

	return pick(r.dice, "2024", "2023", "2000", "1900", "1969", "0001", "0000", "9999") + "-" +
		pick(r.dice, "01-01", "02-28", "02-29", "03-31", "10-27", "12-31", "12-31", "06-15", "04-31", "13-01", "00-10", "01-00") + pick(r.dice, "T", "T", "T", " ", "t") +
		pick(r.dice, "00:00:00", "02:30:00", "12:00:01", "23:59:59", "23:59:59", "09:05:07", "23:59:60", "24:00:00", "10:60:00") +
		pick(r.dice, "", "", "", ".5", ".000", ".120", ".123456", ".999999999", ".1234567891", ".") +
		pick(r.dice, "Z", "Z", "Z", "", "z", "+00:00", "-00:00", "+02:00", "-09:30", "+0200", "+14", "+24:00", "+02:60")
}

// values returns a value for each field, as JSON.
func (r recordMaker) values(oddPercent int) []string {
	values := make([]string, len(r.fields))
	for i, f := range r.fields {
		switch {
		case r.chance(oddPercent):
			values[i] = r.oddValue(f.kind)
		case !r.onlyText && slices.Contains([]kind{integer, decimal, boolean, unixTime}, f.kind):
			values[i] = r.ordinaryValue(f.kind)
		default:
			values[i] = `"` + r.ordinaryValue(f.kind) + `"`
		}
	}

	return values
}

func (r recordMaker) jsonRecord(isOdd bool) string {
	if !isOdd {
		return object(r.members(0), ",", ":")
	}

	members := r.members(pick(r.dice, 0, 10, 30, 60))
	for range r.IntN(3) {
		members = r.disturb(members)
	}

	record := object(members, ",", ":")
	switch r.IntN(20) {
	case 0, 1, 2:
		return object(members, ", ", ": ") // as Python's json.dumps
	case 3:
		return pick(r.dice, " "+record, record+" ", record+"\r", "{ "+record[1:len(record)-1]+"\t}", object(members, " ,\t", " : "))
	case 4:
		return pick(r.dice, record[:1+r.IntN(len(record)-1)], record+"x", record+record, record[:len(record)-1]+",}", "["+record+"]",
			object(members, " ", ":"), pick(r.dice, "{}", "{ }", "[]", "null", "17", `"text"`, "not JSON", ""))
	}

	return record
}

// members puts the nested fields into an object and a list.
func (r recordMaker) members(oddPercent int) []member {
	var top, user, item []member
	for i, value := range r.values(oddPercent) {
		if name, ok := strings.CutPrefix(r.fields[i].path, "user."); ok {
			user = append(user, member{`"` + name + `"`, value})
		} else if name, ok := strings.CutPrefix(name, "items.0."); ok {
			item = append(item, member{`"` + name + `"`, value})
		} else {
			top = append(top, member{`"` + name + `"`, value})
		}
	}

	if user == nil {
		return top
	}

	items := slices.Repeat([]string{object(item, ",", ":")}, 1+r.IntN(2))
	return slices.Insert(top, 2, member{`"user"`, object(user, ",", ":")}, member{`"items"`, "[" + strings.Join(items, ",") + "]"})
}

// disturb changes which members an object has, or how their names are spelled.
func (r recordMaker) disturb(members []member) []member {
	i, place := r.IntN(len(members)), r.IntN(len(members)+1)
	name := members[i].name
	escaped := name
	if name[1] >= 'a' && name[1] <= 'z' {
		escaped = fmt.Sprintf(`"\u%04x%s`, name[1], name[2:])
	}

	switch r.IntN(9) {
	case 0:
		return slices.Insert(members, place, member{pick(r.dice, name, name, escaped), pick(r.dice, members[i].value, "5", `"twice"`, "null")})
	case 1:
		members[i].name = pick(r.dice, escaped, escaped, strings.ToUpper(name))
	case 2:
		members[i].value = pick(r.dice, oddValues...)
	case 3:
		r.Shuffle(len(members), func(a, b int) { members[a], members[b] = members[b], members[a] })
	case 4:
		for k := range pick(r.dice, 5, 21, 53, 120, 260) {
			members = slices.Insert(members, place, member{fmt.Sprintf(`"f%d"`, k), strconv.Itoa(k)})
		}
	case 5, 6:
		return slices.Insert(members, place, member{`"` + pick(r.dice, oddNames...) + `"`, r.oddValue(text)})
	default:
		return slices.DeleteFunc(members, func(m member) bool { return m.name != name && r.chance(20) })
	}

	return members
}

func object(members []member, comma, colon string) string {
	texts := make([]string, len(members))
	for i, m := range members {
		texts[i] = m.name + colon + m.value
	}

	return "{" + strings.Join(texts, comma) + "}"
}

func (r recordMaker) csvHeader() string {
	names := make([]string, len(r.fields))
	for i, f := range r.fields {
		names[i] = f.path
	}

	return strings.Join(names, ",")
}

func (r recordMaker) csvRecord(isOdd bool) string {
	oddPercent := 0
	if isOdd {
		oddPercent = pick(r.dice, 10, 30, 60)
	}

	cells := r.values(oddPercent)
	for i, cell := range cells {
		if unquoted, err := strconv.Unquote(cell); err == nil {
			cell = unquoted
		}

		if strings.ContainsAny(cell, ",\"\r\n") || isOdd && r.chance(10) {
			cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
		}

		cells[i] = cell
	}

	if isOdd && r.chance(10) {
		cells = pick(r.dice, cells[:1+r.IntN(len(cells))], append(cells, "surplus"))
	}

	return strings.Join(cells, ",")
}
