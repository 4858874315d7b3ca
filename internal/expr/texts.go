package expr

import (
	"errors"
	"hash/crc32"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shopspring/decimal"
)

// checksum reads a text as its bytes, and other values as their JSON.
func checksum(a []any) (any, error) {
	text, isText := textArgument(a[0])
	if !isText {
		text = stringView(appendValue(nil, a[0]))
	}

	return decimal.NewFromInt(int64(crc32.ChecksumIEEE(bytesOf(text)))), nil
}

func joinTexts(a []any) (any, error) {
	list, err := listArgument(a[0])
	if err != nil {
		return nil, err
	}

	separator, ok := a[1].(string)
	if !ok {
		return nil, wrongArgument("a text as the separator", a[1])
	}

	texts := make([]string, len(list))
	for i, item := range list {
		if texts[i], err = textOf(item); err != nil {
			return nil, err
		}
	}

	if len(list)*len(separator) > maxSeparatorBytes {
		return nil, errors.New("needs a shorter list or separator: the separators exceed 64 MiB")
	}

	return strings.Join(texts, separator), nil
}

const maxSeparatorBytes = 64 << 20

// leftOfText keeps null, so that it can shorten an optional field.
func leftOfText(a []any) (any, error) {
	count, err := numberArgument(a[1])
	if err != nil {
		return nil, err
	}

	if count.Sign() < 0 || !count.IsInteger() {
		return nil, errors.New("needs a whole number of characters that is not negative")
	}

	text, ok := textArgument(a[0])
	switch {
	case a[0] == nil:
		return a[0], nil
	case !ok:
		return nil, wrongArgument("a text", a[0])
	}

	left := decimal.Min(count, decimal.NewFromInt(int64(len(text)))).IntPart()
	for end := range text {
		if left--; left < 0 {
			return text[:end], nil
		}
	}

	return text, nil
}

// parseURLQuery doesn't repeat the error of package url, which quotes the text.
func parseURLQuery(a []any) (any, error) {
	text, ok := a[0].(string)
	if !ok && a[0] != nil {
		return nil, wrongArgument("a text", a[0])
	}

	values, err := url.ParseQuery(text)
	if err != nil {
		return nil, errors.New("needs a text such as a=1&b=2, with valid escapes")
	}

	object := newObject()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !utf8.ValidString(name) || !utf8.ValidString(values.Get(name)) {
			return nil, errors.New("needs escapes of UTF-8 text")
		}

		object.setField(name, values.Get(name))
	}

	return object, nil
}
