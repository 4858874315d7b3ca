package debezium

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// event has the JSON texts of the parts of a change event. A missing part is nil.
type event struct {
	schema, before, after []byte
	op                    message.Op

	// These are from its source.
	connector, database, schemaName, table, time []byte
}

// unwrapper separates the schema of a message from its payload.
type unwrapper struct {
	// head is the text before the payload of the last message, and schema a part of it. The schema is often
	// ten times as long as the row, so it pays not to check it again.
	head, schema []byte
}

// unwrap returns the schema and the payload of a message. The schema is nil if the message has none.
func (u *unwrapper) unwrap(text []byte) (schema, payload []byte, err error) {
	if rest, ok := bytes.CutPrefix(text, u.head); ok && len(u.head) > 0 {
		if rest, ok = bytes.CutSuffix(rest, []byte("}")); ok && jsontext.Valid(rest) {
			return u.schema, bytes.TrimSpace(rest), nil
		}
	}

	if at, problem := jsontext.Check(text); problem != jsontext.OK {
		return nil, nil, fmt.Errorf("the message is not JSON: %v at byte %d (Debezium must use the JsonConverter; for Avro, put schema_registry before debezium)", problem, at)
	}

	var schemaEnd, payloadStart, count int
	for members, _ := jsontext.NewMembers(text); members.Next(); count++ {
		switch start, end := members.Span(); string(members.Name) {
		case "schema":
			schema, schemaEnd = members.Value, end
		case "payload":
			payload, payloadStart = members.Value, start
		}
	}

	if schema == nil || payload == nil || count != 2 {
		return nil, bytes.TrimSpace(text), nil
	}

	if isNull(schema) {
		return nil, payload, nil
	}

	if schemaEnd < payloadStart {
		u.head = append(u.head[:0], text[:payloadStart]...)
		u.schema = u.head[schemaEnd-len(schema) : schemaEnd]
	}

	return schema, payload, nil
}

var errNoEvent = errors.New("the message is not a change event, since it has no op (remove transforms such as ExtractNewRecordState from Debezium)")

// read reads the payload of a message. It returns false for Debezium's messages that change no row.
func (e *event) read(payload []byte) (isChange bool, err error) {
	var op, source []byte
	var count int
	var hasTime, hasDDL, hasStatus, hasCount bool
	for members, _ := jsontext.NewMembers(payload); members.Next(); count++ {
		switch string(members.Name) {
		case "before":
			e.before = members.Value
		case "after":
			e.after = members.Value
		case "op":
			op = members.Value
		case "source":
			source = members.Value
		case "ts_ms":
			hasTime = true
		case "ddl", "tableChanges":
			hasDDL = true
		case "status":
			hasStatus = string(members.Value) == `"BEGIN"` || string(members.Value) == `"END"`
		case "event_count":
			hasCount = true
		}
	}

	isHeartbeat, isSchemaChange, isTransaction := hasTime && count == 1, hasDDL && source != nil, hasStatus && hasCount
	switch {
	case string(op) == `"m"`: // of pg_logical_emit_message
		return false, nil
	case op == nil && (isNull(payload) || isHeartbeat || isSchemaChange || isTransaction):
		return false, nil
	case op == nil:
		return false, errNoEvent
	}

	e.readSource(source)
	return true, e.readOp(op)
}

func (e *event) readSource(source []byte) {
	for members, _ := jsontext.NewMembers(source); members.Next(); {
		switch string(members.Name) {
		case "connector":
			e.connector = members.Value
		case "db":
			e.database = members.Value
		case "schema":
			e.schemaName = members.Value
		case "table":
			e.table = members.Value
		case "ts_ms":
			e.time = members.Value
		}
	}
}

// commitMillis returns source.ts_ms, or -1 if the event has none. Debezium has 0 in some snapshots of MySQL.
func (e *event) commitMillis() int64 {
	if millis, err := strconv.ParseInt(view(e.time), 10, 64); err == nil && millis > 0 {
		return millis
	}

	return -1
}

func (e *event) readOp(text []byte) error {
	op := -1
	if len(text) == len(`"c"`) && text[0] == '"' {
		op = bytes.IndexByte(opLetters[:], text[1])
	}

	if op < 0 {
		return fmt.Errorf("op is %s, and not c, u, d, r or t", shown(text))
	}

	e.op = message.Op(op)
	row, part := e.row(), "after"
	if e.op == message.OpDelete {
		part = "before"
	}

	switch {
	case e.op == message.OpTruncate:
		return nil
	case isNull(row):
		return fmt.Errorf("op is %s, but %s has no row", text, part)
	case row[0] != '{':
		return fmt.Errorf("%s is %s, and not the row of a table (mqb can't read the documents of Debezium's MongoDB connector)", part, shown(row))
	}

	return nil
}

// row returns the row that the event is about.
func (e *event) row() []byte {
	switch e.op {
	case message.OpTruncate:
		return nil
	case message.OpDelete:
		return e.before
	}

	return e.after
}
