package ibmmq

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/Azure/go-amqp"
)

const (
	frameHeaderSize = 8
	// dataSection begins a section of bytes. Its length follows in four bytes.
	dataSection = "\x00\x53\x75\xb0"
	// A transfer frame begins with one of these descriptors.
	shortTransfer = "\x00\x53\x14"
	longTransfer  = "\x00\x80\x00\x00\x00\x00\x00\x00\x00\x14"
	list8, list32 = 0xc0, 0xd0
)

// opaqueConn keeps the library from decoding messages, because it ends the link at one that it can't
// decode. It wraps the payload of each arriving transfer frame in a data section. The Data of a
// received message are therefore the pieces of the encoded message.
type opaqueConn struct {
	net.Conn
	reader *bufio.Reader
	head   bytes.Buffer // the rewritten start of the current frame
	rest   int64        // how many bytes of the frame follow unchanged
}

func (c *opaqueConn) Read(p []byte) (int, error) {
	if c.head.Len() == 0 && c.rest == 0 {
		if err := c.beginFrame(); err != nil {
			return 0, err
		}
	}

	if c.head.Len() > 0 {
		return c.head.Read(p)
	}

	n, err := c.reader.Read(p[:min(int64(len(p)), c.rest)])
	c.rest -= int64(n)
	return n, err
}

func (c *opaqueConn) beginFrame() error {
	start, err := c.reader.Peek(frameHeaderSize)
	if err != nil {
		return err
	}

	c.rest = max(frameHeaderSize, int64(binary.BigEndian.Uint32(start)))
	if string(start[:4]) == "AMQP" { // a protocol header has no size
		c.rest = frameHeaderSize
	}

	if start[4] < frameHeaderSize/4 || start[5] != 0 { // part of the login, or another protocol
		return nil
	}

	if start, err = c.reader.Peek(int(min(c.rest, int64(c.reader.Size())))); err != nil {
		return err
	}

	offset := payloadOffset(start)
	if offset == 0 {
		return nil
	}

	if offset > int64(len(start)) {
		return fmt.Errorf("invalid transfer frame: its fields have %d bytes", offset)
	}

	c.head.Reset()
	head := binary.BigEndian.AppendUint32(c.head.AvailableBuffer(), uint32(c.rest)+uint32(len(dataSection))+4)
	head = append(append(head, start[4:offset]...), dataSection...)
	c.rest -= offset
	c.head.Write(binary.BigEndian.AppendUint32(head, uint32(c.rest)))
	_, err = c.reader.Discard(int(offset))
	return err
}

// payloadOffset returns where the payload of a transfer frame begins, and 0 for other frames.
func payloadOffset(frame []byte) int64 {
	body := frame[min(4*int(frame[4]), len(frame)):] // after an extended header, if there is one
	fields, isTransfer := bytes.CutPrefix(body, []byte(shortTransfer))
	if !isTransfer {
		fields, isTransfer = bytes.CutPrefix(fields, []byte(longTransfer))
	}

	switch offset := int64(len(frame) - len(fields)); {
	case isTransfer && len(fields) >= 2 && fields[0] == list8:
		return offset + 2 + int64(fields[1])
	case isTransfer && len(fields) >= 5 && fields[0] == list32:
		return offset + 5 + int64(binary.BigEndian.Uint32(fields[1:]))
	}

	return 0
}

// decodeMessage decodes a message of an opaqueConn in place, and returns its encoded form.
func decodeMessage(received *amqp.Message) (encoded []byte, err error) {
	defer func() {
		if cause := recover(); cause != nil { // The library panics at some map keys.
			err = fmt.Errorf("%v", cause)
		}
	}()

	encoded, received.Data = joinData(received.Data), nil
	return encoded, received.UnmarshalBinary(encoded)
}

func joinData(sections [][]byte) []byte {
	if len(sections) == 1 {
		return sections[0]
	}

	return bytes.Join(sections, nil)
}

func payloadOf(received *amqp.Message) []byte {
	if value, isBytes := received.Value.([]byte); isBytes {
		return value
	}

	switch {
	case received.Value != nil:
		return []byte(textOf(received.Value))
	case len(received.Sequence) > 0:
		return []byte(textOf(slices.Concat(received.Sequence...)))
	}

	return joinData(received.Data)
}

// textOf returns a value as text: maps and lists as JSON, and bytes that aren't text in hexadecimal.
func textOf(value any) string {
	switch value := value.(type) {
	case nil:
		return ""
	case string:
		return value
	case []byte:
		if !utf8.Valid(value) {
			return hex.EncodeToString(value)
		}

		return string(value)
	case time.Time:
		return value.UTC().Format(time.RFC3339Nano)
	}

	switch reflect.TypeOf(value).Kind() {
	case reflect.Slice, reflect.Map, reflect.Struct, reflect.Pointer:
		return jsonOf(value)
	default:
		return fmt.Sprint(value)
	}
}

// jsonOf returns a value as JSON. Unlike json.Marshal, it takes all map keys and numbers.
func jsonOf(value any) string {
	switch value.(type) {
	case time.Time, amqp.UUID:
		value = textOf(value)
	}

	var items []string
	_, isBytes := value.([]byte)
	switch v := reflect.ValueOf(value); {
	case v.Kind() == reflect.Slice && !isBytes:
		for _, item := range v.Seq2() {
			items = append(items, jsonOf(item.Interface()))
		}

		return "[" + strings.Join(items, ",") + "]"
	case v.Kind() == reflect.Map:
		for key, item := range v.Seq2() {
			items = append(items, jsonOf(textOf(key.Interface()))+":"+jsonOf(item.Interface()))
		}

		slices.Sort(items)
		return "{" + strings.Join(items, ",") + "}"
	case v.Kind() == reflect.Struct && v.Type().Name() == "DescribedType": // The library doesn't export it.
		return jsonOf(map[string]any{"descriptor": v.FieldByName("Descriptor").Interface(), "value": v.FieldByName("Value").Interface()})
	}

	text, err := json.Marshal(value)
	if err != nil { // NaN or infinity
		return jsonOf(fmt.Sprint(value))
	}

	return string(text)
}
