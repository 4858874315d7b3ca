package jsontext

import "strconv"

// MaxDepth is the maximum nesting of arrays and objects. Schema libraries store the
// path to each level, so their memory grows with the square of the depth. At the 10,000
// levels of encoding/json, a record of 48 KiB would take 1 GiB.
const MaxDepth = 1000

// Problem says why a value is not valid JSON; OK means that it is valid.
type Problem uint8

const (
	OK Problem = iota
	UnexpectedEnd
	UnexpectedByte
	ControlInString
	BadEscape
	BadNumber
	NotUTF8
	TooDeep
	TrailingBytes
)

var tooDeep = "nested too deep: the limit is " + strconv.Itoa(MaxDepth) + " levels"

func (p Problem) String() string {
	return [...]string{
		"valid", "the value ends too early", "unexpected character", "control character inside a string",
		"invalid escape", "invalid number", "not UTF-8", tooDeep, "more than one value",
	}[p]
}

// Check reports whether b is exactly one JSON value, possibly with white space around
// it. If not, at is the position of the problem. Unlike encoding/json, it refuses
// strings that are not UTF-8, since other programs do so, too. It allocates only for
// values with more than 64 levels.
func Check(b []byte) (at int, p Problem) {
	c := checker{b: b}
	if p = c.checkValue(); p != OK {
		return c.i, p
	}

	if c.skipSpace(); c.i != len(b) {
		return c.i, TrailingBytes
	}

	return c.i, OK
}

// Valid reports whether Check finds no problem.
func Valid(b []byte) bool {
	_, p := Check(b)
	return p == OK
}

// checker checks a value without recursion, since a record of 16 MiB may consist of
// opening brackets.
type checker struct {
	b []byte
	i int
	// The open brackets, one bit each: 1 for an object, 0 for an array. The innermost
	// is the lowest bit. Every 64 levels, the full word moves to outer.
	open  uint64
	depth int
	outer []uint64
	// around counts the levels outside of the value, for MaxDepth.
	around int
}

func (c *checker) push(object uint64) bool {
	if c.around+c.depth == MaxDepth {
		return false
	}

	if c.depth > 0 && c.depth&63 == 0 {
		c.outer = append(c.outer, c.open)
	}

	c.open = c.open<<1 | object
	c.depth++
	return true
}

func (c *checker) pop() {
	c.open >>= 1
	c.depth--
	if n := len(c.outer); n > 0 && c.depth&63 == 0 {
		c.open = c.outer[n-1]
		c.outer = c.outer[:n-1]
	}
}

func (c *checker) skipSpace() {
	for c.i < len(c.b) && IsSpace(c.b[c.i]) {
		c.i++
	}
}

// IsSpace reports whether x is white space in JSON. For most bytes, one comparison decides.
func IsSpace(x byte) bool { return x <= ' ' && (x == ' ' || x == '\t' || x == '\r' || x == '\n') }

func (c *checker) checkValue() Problem {
	for {
		// Check the next value.
		c.skipSpace()
		if c.i >= len(c.b) {
			return UnexpectedEnd
		}

		var p Problem
		switch x := c.b[c.i]; {
		case x == '"':
			p = c.checkString()
		case x == '{':
			c.i++
			if c.skipSpace(); c.i < len(c.b) && c.b[c.i] == '}' {
				c.i++
				break
			}

			if !c.push(1) {
				return TooDeep
			}

			if p = c.checkKey(); p == OK {
				continue
			}
		case x == '[':
			c.i++
			if c.skipSpace(); c.i < len(c.b) && c.b[c.i] == ']' {
				c.i++
				break
			}

			if !c.push(0) {
				return TooDeep
			}

			continue
		case x == 't':
			p = c.checkLiteral("true")
		case x == 'f':
			p = c.checkLiteral("false")
		case x == 'n':
			p = c.checkLiteral("null")
		case x == '-' || x-'0' <= 9:
			p = c.checkNumber()
		default:
			return UnexpectedByte
		}

		if p != OK {
			return p
		}

		// The value is complete. Close arrays and objects up to the next comma.
		more := false
		for !more {
			if c.depth == 0 {
				return OK
			}

			if c.skipSpace(); c.i >= len(c.b) {
				return UnexpectedEnd
			}

			object := c.open&1 != 0
			switch x := c.b[c.i]; {
			case object && x == '}', !object && x == ']':
				c.i++
				c.pop()
			case x == ',':
				c.i++
				if object {
					if p := c.checkKey(); p != OK {
						return p
					}
				}

				more = true
			default:
				return UnexpectedByte
			}
		}
	}
}

// checkKey checks `"name" :`.
func (c *checker) checkKey() Problem {
	if c.skipSpace(); c.i >= len(c.b) {
		return UnexpectedEnd
	}

	if c.b[c.i] != '"' {
		return UnexpectedByte
	}

	if p := c.checkString(); p != OK {
		return p
	}

	if c.skipSpace(); c.i >= len(c.b) {
		return UnexpectedEnd
	}

	if c.b[c.i] != ':' {
		return UnexpectedByte
	}

	c.i++
	return OK
}

func (c *checker) checkString() (p Problem) {
	c.i, p = SkipString(c.b, c.i)
	return p
}

// escapeLen returns the length of the escape at the beginning of b, 0 if it is invalid.
func escapeLen(b []byte) int {
	if len(b) < 2 {
		return 0
	}

	switch b[1] {
	case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		return 2
	case 'u':
		if len(b) < 6 {
			return 0
		}

		for _, x := range b[2:6] {
			if !(x-'0' <= 9 || x-'a' <= 5 || x-'A' <= 5) {
				return 0
			}
		}

		return 6
	}

	return 0
}

func (c *checker) checkLiteral(w string) Problem {
	if len(c.b)-c.i < len(w) || string(c.b[c.i:c.i+len(w)]) != w {
		return UnexpectedByte
	}

	c.i += len(w)
	return OK
}

func (c *checker) checkNumber() Problem {
	b, i := c.b, c.i
	digits := func() bool {
		from := i
		for i < len(b) && b[i]-'0' <= 9 {
			i++
		}

		return i > from
	}
	ok := true
	if b[i] == '-' {
		i++
	}

	if i < len(b) && b[i] == '0' {
		i++
	} else {
		ok = digits()
	}

	if ok && i < len(b) && b[i] == '.' {
		i++
		ok = digits()
	}

	if ok && i < len(b) && b[i]|0x20 == 'e' {
		i++
		if i < len(b) && (b[i] == '+' || b[i] == '-') {
			i++
		}

		ok = digits()
	}

	c.i = i
	if !ok {
		return BadNumber
	}

	return OK
}
