package clickhouse

import (
	"strings"
	"unicode/utf8"
)

// QuoteName returns a name of a database, a table or a column as a statement needs it.
func QuoteName(name string) string {
	return "`" + strings.NewReplacer(`\`, `\\`, "\n", `\n`, "`", "\\`").Replace(name) + "`"
}

// QuoteText returns a literal with a text.
func QuoteText(text string) string { return string(AppendLiteral(nil, []byte(text))) }

// AppendLiteral appends any bytes as a literal on one line of UTF-8.
func AppendLiteral(dst, text []byte) []byte {
	const hexDigits = "0123456789abcdef"
	isBinary := !utf8.Valid(text)

	dst = append(dst, '\'')
	for _, b := range text {
		switch {
		case b == '\'' || b == '\\':
			dst = append(dst, '\\', b)
		case b < ' ' || isBinary && b >= utf8.RuneSelf:
			dst = append(dst, '\\', 'x', hexDigits[b>>4], hexDigits[b&15])
		default:
			dst = append(dst, b)
		}
	}

	return append(dst, '\'')
}
