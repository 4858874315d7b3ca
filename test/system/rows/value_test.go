//go:build servers

package rows_test

import (
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// kind says how to understand the text of a value.
type kind int

const (
	kindNull kind = iota
	kindBool
	kindNumber // an integer or a decimal
	kindFloat32
	kindFloat64
	kindText
	kindPadded // text whose trailing spaces mean nothing
	kindBytes
	kindOctets // ClickHouse's String, which holds text or bytes
	kindBits
	kindMoment // a date or a timestamp; without an offset it is in UTC
	kindClock  // a time of day, or a duration
	kindUUID
	kindJSON // its only item is the JSON value
	kindArray
	kindObject
	kindBSON // a type that only MongoDB has; the text is extended JSON
)

// value is what a server says about one field of one row.
type value struct {
	kind kind
	text string
	// exact differs between any two values of one system. It is the text, unless the system has types
	// for values and not for columns.
	exact  string
	items  []value
	fields map[string]value
	// isBSON means that the value is from MongoDB, where JSON is stored as documents and arrays.
	isBSON bool
}

// row has the values by the names of their columns.
type row map[string]value

func newValue(k kind, text string) value {
	v := value{kind: k, text: text, exact: text}
	if k == kindJSON {
		tree, ok := parseJSON(text)
		if !ok {
			return newValue(kindText, text)
		}

		v.items = []value{tree}
	}

	return v
}

func (v value) String() string {
	if v.kind == kindNull {
		return "NULL"
	}

	return shorten(strconv.Quote(v.text))
}

func shorten(text string) string {
	if len(text) <= 160 {
		return text
	}

	return fmt.Sprintf("%s… (%d bytes)", strings.ToValidUTF8(text[:120], ""), len(text))
}

func (v value) isText() bool {
	return v.kind == kindText || v.kind == kindPadded || v.kind == kindOctets
}

func (v value) isNumber() bool {
	return v.kind == kindNumber || v.kind == kindFloat32 || v.kind == kindFloat64
}

// isIdentical compares two values of one system.
func isIdentical(source, target value) bool {
	return (source.kind == kindNull) == (target.kind == kindNull) && source.exact == target.exact
}

// meansTheSame compares values of two systems. The target may have another type, or be text that
// spells the value. TestWhatTheJudgeOfValuesExcuses pins the spellings that it accepts.
func meansTheSame(source, target value) bool {
	if source.kind == kindJSON && target.isBSON {
		return isSameTree(source.items[0], target)
	}

	if source.kind == kindNull || target.kind == kindNull {
		return source.kind == target.kind
	}

	if source.isBSON && (target.kind == kindJSON || source.kind >= kindArray) {
		tree, ok := parseExtendedJSON(target.text)
		return ok && isSameTree(source, tree)
	}

	switch source.kind {
	case kindBool:
		return truthOf(source) == truthOf(target)
	case kindNumber, kindFloat32, kindFloat64:
		if target.kind == kindBool {
			return truthOf(source) == truthOf(target)
		}

		if seconds, err := strconv.ParseInt(source.text, 10, 64); err == nil && target.kind == kindMoment {
			// An integer in a DATETIME of SQLite is a Unix time. TestAValueArrivesExactlyOrIsRefused pins that for ClickHouse.
			return normalMoment(time.Unix(seconds, 0).UTC().Format(time.DateTime)) == normalMoment(target.text)
		}

		// MongoDB has types for all numbers, so text is not enough there.
		return (target.isNumber() || target.isText() && !target.isBSON) && isSameNumber(source, target)
	case kindPadded:
		return target.isText() && strings.TrimRight(source.text, " ") == strings.TrimRight(target.text, " ")
	case kindBytes:
		return (target.kind == kindBytes || target.kind == kindOctets) && source.text == target.text
	case kindOctets:
		return (target.kind == kindBytes || target.isText()) && source.text == target.text
	case kindBits:
		if target.kind == kindNumber {
			number, ok := new(big.Int).SetString(source.text, 2)
			return ok && number.String() == target.text
		}

		return (target.kind == kindBits || target.isText()) && source.text == target.text
	case kindMoment:
		return (target.kind == kindMoment || target.isText()) && normalMoment(source.text) == normalMoment(target.text)
	case kindClock:
		return (target.kind == kindClock || target.isText()) && normalClock(source.text) == normalClock(target.text)
	case kindUUID:
		return (target.kind == kindUUID || target.isText()) && source.text == target.text
	case kindJSON:
		tree, ok := parseJSON(target.text)
		return ok && isSameTree(source.items[0], tree)
	case kindArray:
		return isSameArray(source, target)
	}

	if tree, ok := parseJSON(source.text); ok && target.kind == kindJSON {
		return isSameTree(tree, target.items[0]) // MariaDB's JSON is text
	}

	if target.kind == kindPadded {
		return source.text == strings.TrimRight(target.text, " ") || source.text == target.text
	}

	return target.isText() && source.text == target.text
}

func truthOf(v value) string {
	switch v.text {
	case "t", "true", "1":
		return "true"
	case "f", "false", "0":
		return "false"
	}

	return v.text
}

// isSameArray accepts an array, a JSON array, or the server's text of the array.
func isSameArray(source, target value) bool {
	if tree, ok := parseJSON(target.text); ok && target.kind != kindArray && source.text != target.text {
		target = tree
	}

	if target.kind != kindArray && source.text == target.text {
		return true
	}

	// An array of PostgreSQL that starts like [0:1]= has bounds, which a list of elements loses.
	hasBounds := strings.HasPrefix(source.text, "[") && strings.Contains(source.text, "]={")
	return target.kind == kindArray && !hasBounds && slices.EqualFunc(source.items, target.items, isSameElement)
}

func isSameElement(source, target value) bool {
	switch {
	case source.kind == kindBytes && target.kind == kindText:
		// JSON has no bytes.
		return target.text == base64.StdEncoding.EncodeToString([]byte(source.text)) || target.text == `\x`+hex.EncodeToString([]byte(source.text))
	case source.kind == kindJSON && target.kind != kindJSON:
		return isSameTree(source.items[0], target)
	}

	return meansTheSame(source, target)
}

// isSameTree compares JSON values and documents. Only the order of fields and the types of numbers may differ.
func isSameTree(a, b value) bool {
	switch {
	case a.isNumber() && b.isNumber():
		return isSameNumber(a, b)
	case a.kind != b.kind:
		return false
	case a.kind == kindArray:
		return slices.EqualFunc(a.items, b.items, isSameTree)
	case a.kind == kindObject:
		return maps.EqualFunc(a.fields, b.fields, isSameTree)
	}

	return a.text == b.text
}

func parseJSON(text string) (value, bool) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()

	var tree any
	if !json.Valid([]byte(text)) || decoder.Decode(&tree) != nil {
		return value{}, false
	}

	return treeOf(tree, func(text string) value { return newValue(kindText, text) }), true
}

// treeOf converts what encoding/json has decoded. leaf converts the strings.
func treeOf(tree any, leaf func(string) value) value {
	switch tree := tree.(type) {
	case bool:
		return newValue(kindBool, strconv.FormatBool(tree))
	case json.Number:
		return newValue(kindNumber, tree.String())
	case string:
		return leaf(tree)
	case []any:
		array := value{kind: kindArray}
		for _, item := range tree {
			array.items = append(array.items, treeOf(item, leaf))
		}

		return array
	case map[string]any:
		object := value{kind: kindObject, fields: map[string]value{}}
		for name, field := range tree {
			object.fields[name] = treeOf(field, leaf)
		}

		return object
	}

	return value{}
}

func isSameNumber(a, b value) bool {
	spellings := spellingsOf(b)
	return slices.ContainsFunc(spellingsOf(a), func(spelling string) bool { return slices.Contains(spellings, spelling) })
}

// spellingsOf returns a number as a fraction. A float has three: its exact value, the shortest decimal
// that reads back as this float, and the digits of its server. The sign of zero doesn't count.
func spellingsOf(v value) []string {
	bits := 64
	if v.kind == kindFloat32 {
		bits = 32
	}

	float, err := strconv.ParseFloat(v.text, bits)
	if err == nil && (math.IsNaN(float) || math.IsInf(float, 0)) {
		return []string{fmt.Sprint(float)}
	}

	if v.kind == kindFloat32 || v.kind == kindFloat64 {
		shortest, _ := new(big.Rat).SetString(strconv.FormatFloat(float, 'e', -1, bits))
		spellings := []string{shortest.String(), new(big.Rat).SetFloat64(float).String()}
		// PostgreSQL prints one more digit if the shortest decimal is exactly between two floats.
		if printed, ok := new(big.Rat).SetString(v.text); ok {
			spellings = append(spellings, printed.String())
		}

		return spellings
	}

	if fraction, ok := new(big.Rat).SetString(v.text); ok {
		return []string{fraction.String()}
	}

	return nil
}

var (
	momentPattern = regexp.MustCompile(`^(-?\d{4,})-(\d\d)-(\d\d)(?:[ T](\d\d):(\d\d):(\d\d)(?:\.(\d+))?)?(?:Z|([+-])(\d\d)(?::(\d\d))?(?::(\d\d))?)?( BC)?$`)
	clockPattern  = regexp.MustCompile(`^(-?)0*(\d+:\d\d:\d\d)(?:\.(\d*?)0*)?$`)
)

// normalMoment returns one text for all spellings of a date or a timestamp.
func normalMoment(text string) string {
	match := momentPattern.FindStringSubmatch(text)
	if match == nil {
		return text
	}

	var n [12]int
	for i := range n {
		n[i], _ = strconv.Atoi(match[i])
	}

	if match[12] != "" {
		n[1] = 1 - n[1]
	}

	offset := n[9]*3600 + n[10]*60 + n[11]
	if match[8] == "-" {
		offset = -offset
	}

	// Without an offset, dates such as 2024-00-00 must stay as they are.
	if offset != 0 {
		utc := time.Date(n[1], time.Month(n[2]), n[3], n[4], n[5], n[6]-offset, 0, time.UTC)
		n[1], n[2], n[3], n[4], n[5], n[6] = utc.Year(), int(utc.Month()), utc.Day(), utc.Hour(), utc.Minute(), utc.Second()
	}

	return fmt.Sprint(n[1:7], strings.TrimRight(match[7], "0"))
}

// normalClock removes the zeros before and after a time.
func normalClock(text string) string { return clockPattern.ReplaceAllString(text, "$1$2.$3") }
