package colconv

import (
	"bytes"
	"strconv"
	"time"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// readExtended gives a plain value the type that it has in MongoDB's extended JSON. Types that other
// systems lack, such as regular expressions, stay JSON.
func (c *Converter) readExtended(v Value) Value {
	switch {
	case v.Type == message.TypeUnknown:
		return v.as(message.TypeText, v.Text)
	case v.Type == message.TypeDecimal && bytes.ContainsAny(v.Text, ".eE"):
		return v.as(message.TypeFloat, v.Text)
	case v.Type == message.TypeDecimal:
		return v.as(message.TypeInt, v.Text)
	}

	name, value := onlyMember(v.raw)
	if len(name) == 0 || name[0] != '$' {
		return v
	}

	typed, ok := c.readWrapped(v, name, value)
	if !ok {
		return v
	}

	return typed
}

// onlyMember returns the member of an object that has exactly one.
func onlyMember(object []byte) (name, value []byte) {
	members, _ := jsontext.NewMembers(object)
	if !members.Next() {
		return nil, nil
	}

	if name, value = members.Name, members.Value; members.Next() {
		return nil, nil
	}

	return name, value
}

// readWrapped reads {name: value}.
func (c *Converter) readWrapped(v Value, name, value []byte) (_ Value, ok bool) {
	switch {
	case string(name) == "$date":
		return c.readDate(v, value)
	case string(name) == "$binary":
		return c.readBinary(v, value)
	case value[0] != '"':
		return v, false
	}

	v.spelled = c.unquote(value)
	switch string(name) {
	case "$oid":
		return v.as(message.TypeText, v.spelled), true
	case "$numberInt", "$numberLong":
		return v.as(message.TypeInt, v.spelled), true
	case "$numberDouble":
		return v.as(message.TypeFloat, v.spelled), true
	case "$numberDecimal":
		return v.as(message.TypeDecimal, v.spelled), true
	}

	return v, false
}

// readDate reads "2024-01-31T12:00:00Z", or the milliseconds in {"$numberLong": "-1"}.
func (c *Converter) readDate(v Value, value []byte) (_ Value, ok bool) {
	var at Moment
	if name, number := onlyMember(value); string(name) == "$numberLong" && number[0] == '"' {
		milliseconds, err := strconv.ParseInt(string(c.unquote(number)), 10, 64)
		at, ok = momentOf(time.UnixMilli(milliseconds).UTC()), err == nil
	} else if value[0] == '"' {
		at, ok = parseMoment(c.unquote(value), "")
	}

	c.decoded = at.inUTC().append(c.decoded[:0], true)

	c.content = append(append(c.content[:0], c.decoded...), 'Z')
	if v.spelled = c.decoded; at.Year > 0 { // RFC 3339 has no era
		c.content[bytes.IndexByte(c.content, ' ')] = 'T'
		v.spelled = c.content
	}

	return v.as(message.TypeInstant, c.decoded), ok
}

// readBinary reads {"base64": "…", "subType": "00"}.
func (c *Converter) readBinary(v Value, value []byte) (_ Value, ok bool) {
	var data, subtype []byte
	for members, _ := jsontext.NewMembers(value); members.Next(); {
		if string(members.Name) == "base64" && members.Value[0] == '"' {
			v.spelled = c.unquote(members.Value)
			data, ok = c.decode(v.spelled, message.SpellingBase64)
		} else if string(members.Name) == "subType" {
			subtype = members.Value
		}
	}

	if ok && string(subtype) == `"04"` && len(data) == uuidBytes {
		c.content = appendUUID(c.content[:0], data)
		v.spelled = c.content
		return v.as(message.TypeUUID, c.content), true
	}

	return v.as(message.TypeBytes, data), ok
}
