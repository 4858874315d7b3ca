package binlog

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/db/sqlrows"
)

// Charset converts the text of one character set to UTF-8, exactly as its server does.
type Charset struct {
	Name     string
	maxBytes int // of a character

	// Character sets other than those of Unicode have these tables.
	singles  *[256]rune
	multiple map[string]rune
}

// byteRange is the values that one byte of a character may have.
type byteRange struct{ first, last int }

// longCodes are the forms of characters with more than two bytes.
var longCodes = map[string][]byteRange{
	"ujis":    {{0x8F, 0x8F}, {0xA1, 0xFE}, {0xA1, 0xFE}},
	"eucjpms": {{0x8F, 0x8F}, {0xA1, 0xFE}, {0xA1, 0xFE}},
	"gb18030": {{0x81, 0x84}, {0x30, 0x39}, {0x81, 0xFE}, {0x30, 0x39}},
}

// LoadCharset asks a server for the characters of a character set. The servers' tables differ from the
// standards of the same names, for example for latin1 and sjis.
func LoadCharset(ctx context.Context, db sqlrows.Querier, name string) (*Charset, error) {
	c := &Charset{Name: name}
	rows := sqlrows.Query(ctx, db, "SELECT maxlen FROM information_schema.character_sets WHERE character_set_name = ?", name)
	if err := rows.Each([]any{&c.maxBytes}, func() {}); err != nil {
		return nil, err
	}

	switch {
	case c.maxBytes == 0:
		return nil, fmt.Errorf("the server has no character set %q", name)
	case c.isUTF8(), name == "ucs2", name == "utf16", name == "utf16le", name == "utf32":
		return c, nil
	}

	forms := [][]byteRange{{{0x00, 0xFF}}}
	if c.maxBytes > 1 {
		forms = append(forms, []byteRange{{0x81, 0xFE}, {0x40, 0xFE}})
	}

	if long := longCodes[name]; long != nil {
		forms = append(forms, long)
	}

	c.singles, c.multiple = new([256]rune), map[string]rune{}
	for i := range c.singles {
		c.singles[i] = '?'
	}

	for _, form := range forms {
		if err := c.loadCodes(ctx, db, form); err != nil {
			return nil, err
		}
	}

	return c, nil
}

// loadCodes converts all characters of a form.
func (c *Charset) loadCodes(ctx context.Context, db sqlrows.Querier, form []byteRange) error {
	var columns, tables []string
	for i, values := range form {
		var numbers []string
		for n := values.first; n <= values.last; n++ {
			numbers = append(numbers, "SELECT "+strconv.Itoa(n)+" n")
		}

		columns = append(columns, fmt.Sprintf("b%d.n", i))
		tables = append(tables, fmt.Sprintf("(%s) b%d", strings.Join(numbers, " UNION ALL "), i))
	}

	var code, text string
	bytes := "CHAR(" + strings.Join(columns, ", ") + ")"
	query := fmt.Sprintf("SELECT %[1]s, coalesce(CONVERT(%[2]s USING utf8mb4), '?') FROM %[3]s WHERE CHAR_LENGTH(%[2]s) = 1 AND LENGTH(%[2]s) = %[4]d",
		bytes, "CONVERT("+bytes+" USING `"+c.Name+"`)", strings.Join(tables, ", "), len(form))
	return sqlrows.Query(ctx, db, query).Each([]any{&code, &text}, func() {
		if char, _ := utf8.DecodeRuneInString(text); len(code) == 1 {
			c.singles[code[0]] = char
		} else {
			c.multiple[code] = char
		}
	})
}

func (c *Charset) isUTF8() bool { return strings.HasPrefix(c.Name, "utf8") }

// Decode returns a text as UTF-8. Without a character set, it stays as it is.
func (c *Charset) Decode(text string) string {
	if c == nil || c.isUTF8() {
		return text
	}

	return string(c.appendDecoded(nil, []byte(text)))
}

// appendDecoded appends a text that isn't UTF-8. A character that Unicode lacks becomes ?, as on the server.
func (c *Charset) appendDecoded(dst, text []byte) []byte {
	for len(text) > 0 {
		char, size := c.next(text)
		dst, text = utf8.AppendRune(dst, char), text[size:]
	}

	return dst
}

// next returns the first character of a text, and its bytes.
func (c *Charset) next(text []byte) (char rune, size int) {
	switch {
	case c.singles == nil:
		return c.nextUnicode(text)
	case c.maxBytes == 1 || text[0] < utf8.RuneSelf:
		return c.singles[text[0]], 1
	}

	for size := 2; size <= min(c.maxBytes, len(text)); size++ {
		if char, ok := c.multiple[string(text[:size])]; ok {
			return char, size
		}
	}

	if c.Name == "gb18030" && len(text) >= 4 && '0' <= text[1] && text[1] <= '9' {
		// From 0x90308130 on, the codes count the characters after U+FFFF.
		char = 0x10000 + (((rune(text[0])-0x90)*10+rune(text[1])-'0')*126+rune(text[2])-0x81)*10 + rune(text[3]) - '0'
		if char < 0x10000 || char > utf8.MaxRune {
			char = '?'
		}

		return char, 4
	}

	return c.singles[text[0]], 1
}

func (c *Charset) nextUnicode(text []byte) (char rune, size int) {
	var order binary.ByteOrder = binary.BigEndian
	if c.Name == "utf16le" {
		order = binary.LittleEndian
	}

	switch {
	case c.Name == "utf32" && len(text) >= 4:
		return rune(order.Uint32(text)), 4
	case len(text) < 2:
		return '?', 1
	}

	char = rune(order.Uint16(text))
	if utf16.IsSurrogate(char) && c.maxBytes == 4 && len(text) >= 4 {
		return utf16.DecodeRune(char, rune(order.Uint16(text[2:]))), 4
	}

	return char, 2
}
