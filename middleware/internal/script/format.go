package script

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.starlark.net/starlark"
)

func (m *meter) str(v starlark.Value) (starlark.Value, error) {
	switch v := v.(type) {
	case starlark.String:
		return v, nil
	case date:
		plain, err := v.plain()
		if err != nil {
			return nil, err
		}

		return m.str(plain)
	}

	return m.repr(v)
}

func (m *meter) repr(v starlark.Value) (starlark.Value, error) {
	size, err := m.measure(v, 0)
	if err = cmp.Or(err, m.reserve(size, 4)); err != nil { // a byte may become \x00
		return nil, err
	}

	return m.hold(starlark.String(v.String()))
}

// formatText is "{}".format(…). The library may print each argument for each pair of braces.
func formatText(m *meter, args starlark.Tuple, kwargs []starlark.Tuple) (starlark.Value, error) {
	format, largest := string(args[0].(starlark.String)), 0
	values := append(starlark.Tuple{}, args[1:]...)
	for _, argument := range kwargs {
		values = append(values, argument[1])
	}

	for _, value := range values {
		text, err := m.str(value)
		if err != nil {
			return nil, err
		}

		largest = max(largest, starlark.Len(text))
	}

	if err := m.reserve(len(format)+(strings.Count(format, "{")+3*strings.Count(format, "!r"))*largest, 1); err != nil {
		return nil, err
	}

	result, err := m.callLibrary("format", args, kwargs)
	if err != nil {
		return nil, fmt.Errorf(`%w (for widths and places, write "%%05.2f" %% x)`, err)
	}

	return m.hold(result)
}

var directivePattern = regexp.MustCompile(`^%([-0]?)(\d{0,3})(?:\.(\d{1,3}))?([srdfxX%])`)

// interpolate is format % values. Unlike that of the library, it knows decimals, widths and places.
func (m *meter) interpolate(format string, v starlark.Value) (starlark.Value, error) {
	values, isTuple := v.(starlark.Tuple)
	if !isTuple {
		values = starlark.Tuple{v}
	}

	if err := m.allocate(len(format), 1); err != nil {
		return nil, err
	}

	var text strings.Builder
	for at := strings.IndexByte(format, '%'); at >= 0; at = strings.IndexByte(format, '%') {
		text.WriteString(format[:at])
		directive := directivePattern.FindStringSubmatch(format[at:])
		if directive == nil {
			return nil, errors.New("the format has an unknown % (use %s, %r, %d, %05d, %.2f, %x or %%)")
		}

		if format = format[at+len(directive[0]):]; directive[4] == "%" {
			text.WriteByte('%')
			continue
		}

		if len(values) == 0 {
			return nil, errors.New("the format has more % than values")
		}

		part, err := m.formatValue(values[0], directive[3], directive[4])
		if err != nil {
			return nil, fmt.Errorf("%s %w", directive[0], err)
		}

		width, _ := strconv.Atoi(directive[2])
		if err := m.allocate(len(part)+width, 1); err != nil {
			return nil, err
		}

		text.WriteString(pad(part, directive[1], width))
		values = values[1:]
	}

	if len(values) > 0 {
		return nil, errors.New("the format has fewer % than values (if the text is a number, convert it with number())")
	}

	text.WriteString(format)

	return starlark.String(text.String()), nil
}

func (m *meter) formatValue(v starlark.Value, precision, verb string) (string, error) {
	if precision != "" && verb != "f" {
		return "", errors.New("can't have places")
	}

	if verb == "s" || verb == "r" {
		convert := m.str
		if verb == "r" {
			convert = m.repr
		}

		text, err := convert(v)
		if err != nil {
			return "", err
		}

		return string(text.(starlark.String)), nil
	}

	value, err := decimalOf(v)
	switch {
	case err != nil:
		return "", err
	case verb == "f":
		places, _ := strconv.ParseInt(cmp.Or(precision, "6"), 10, 32)
		return value.StringFixed(int32(places)), nil
	case !value.IsInteger():
		return "", errors.New("needs a whole number (round it first)")
	}

	return fmt.Sprintf("%"+verb, value.BigInt()), nil
}

func pad(text, flag string, width int) string {
	missing := max(0, width-utf8.RuneCountInString(text))
	switch flag {
	case "-":
		return text + strings.Repeat(" ", missing)
	case "0":
		digits := strings.TrimPrefix(text, "-")
		return text[:len(text)-len(digits)] + strings.Repeat("0", missing) + digits
	}

	return strings.Repeat(" ", missing) + text
}
