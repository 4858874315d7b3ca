package expr

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/tidwall/gjson"
	"golang.org/x/text/cases"
	"golang.org/x/text/language"
)

// shortOperation is an operator or a function of a shortWay. It returns false to decline.
type shortOperation func(v, w shortValue, texts *textScratch) (_ shortValue, ok bool)

// shortOperations have the names of operators and functions.
var shortOperations = map[string]shortOperation{
	"-": onNumbers(smallNumber.subtract), "*": onNumbers(smallNumber.multiply), "/": onNumbers(smallNumber.divide), "%": onNumbers(smallNumber.remainder),
	"<": shortOrder("<"), "<=": shortOrder("<="), ">": shortOrder(">"), ">=": shortOrder(">="), "==": shortEquality(true), "!=": shortEquality(false),
	"startsWith": onTexts(strings.HasPrefix), "endsWith": onTexts(strings.HasSuffix), "contains": shortContains,

	"unary -": onNumbers(func(v, zero smallNumber) (smallNumber, bool) { return zero.subtract(v) }),
	"abs": onNumbers(func(v, _ smallNumber) (smallNumber, bool) {
		return smallNumber{max(v.digits, -v.digits), v.places}, true
	}),
	"and": onBools(func(v, w bool) bool { return v && w }),
	"or":  onBools(func(v, w bool) bool { return v || w }),

	"unary not": func(v, _ shortValue, _ *textScratch) (shortValue, bool) {
		return shortBool(v.digits == 0), v.kind == isBool
	},
	"??": func(v, w shortValue, _ *textScratch) (shortValue, bool) {
		if v.kind == isNull {
			return w, true
		}

		return v, true
	},
	"number": func(v, _ shortValue, _ *textScratch) (shortValue, bool) {
		if v.kind == isNumber {
			return v, true // with its text
		}

		return shortNumber(v.number())
	},
	"round": func(v, places shortValue, _ *textScratch) (shortValue, bool) {
		if n, ok := v.number(); ok && places.kind == isNumber && places.places == 0 && places.digits >= 0 {
			return shortNumber(n.round(int(min(places.digits, maxSmallPlaces))))
		}

		return v, false
	},
	"len": func(v, _ shortValue, _ *textScratch) (shortValue, bool) {
		length := len(v.text)
		if v.kind == isOther {
			length = 0
			gjson.Parse(v.text).ForEach(func(_, _ gjson.Result) bool { length++; return true })
		}

		return shortNumber(smallNumber{digits: int64(length)}, v.kind == isText || v.kind == isOther)
	},
	"trim": func(v, _ shortValue, _ *textScratch) (shortValue, bool) {
		return shortText(strings.TrimSpace(v.text)), v.kind == isText
	},
}

// shortTextMakers are the operations that need a textScratch.
var shortTextMakers = map[string]shortOperation{
	"+": func(v, w shortValue, texts *textScratch) (shortValue, bool) {
		if v.kind == isText && w.kind == isText {
			return texts.join(v.text, w.text)
		}

		return shortSum(v, w, nil)
	},
	"concat": func(v, w shortValue, texts *textScratch) (shortValue, bool) {
		switch {
		case w.kind == isText:
		case w.kind != isNumber || w.text == "": // a calculated number has places that only a program knows
			return v, false
		case w.digits == 0:
			w.text = "0"
		case strings.Contains(w.text, "."):
			w.text = strings.TrimSuffix(strings.TrimRight(w.text, "0"), ".")
		}

		return texts.join(v.text, w.text)
	},
	"lower": func(v, _ shortValue, texts *textScratch) (shortValue, bool) {
		return texts.changeCase(v, 'A', texts.lower)
	},
	"upper": func(v, _ shortValue, texts *textScratch) (shortValue, bool) {
		return texts.changeCase(v, 'a', texts.upper)
	},
}

var shortSum = onNumbers(smallNumber.add)

func onNumbers(calculate func(v, w smallNumber) (smallNumber, bool)) shortOperation {
	return func(v, w shortValue, _ *textScratch) (shortValue, bool) {
		n, ok := v.number()
		other, hasOther := w.number()
		if !ok || !hasOther {
			return v, false
		}

		return shortNumber(calculate(n, other))
	}
}

func onTexts(test func(s, part string) bool) shortOperation {
	return func(v, w shortValue, _ *textScratch) (shortValue, bool) {
		return shortBool(test(v.text, w.text)), v.kind == isText && w.kind == isText
	}
}

func shortContains(v, w shortValue, _ *textScratch) (_ shortValue, ok bool) {
	if v.kind != isOther {
		return shortBool(strings.Contains(v.text, w.text)), v.kind == isText && w.kind == isText
	}

	// A program decodes the strings of a list in its own way.
	if strings.Contains(v.text, `\u`) {
		return v, false
	}

	isFound, ok := false, true
	gjson.Parse(v.text).ForEach(func(_, r gjson.Result) bool {
		item, hasItem := shortJSON(&r)
		isFound, ok = w.equal(item)
		ok = ok && hasItem

		return ok && !isFound
	})

	return shortBool(isFound), ok
}

func onBools(test func(v, w bool) bool) shortOperation {
	return func(v, w shortValue, _ *textScratch) (shortValue, bool) {
		return shortBool(test(v.digits != 0, w.digits != 0)), v.kind == isBool && w.kind == isBool
	}
}

func shortOrder(operator string) shortOperation {
	holds := [...]bool{orderHolds(operator, -1), orderHolds(operator, 0), orderHolds(operator, 1)}
	return func(v, w shortValue, _ *textScratch) (shortValue, bool) {
		if v.kind == isText && w.kind == isText {
			order, ok := orderOfTexts(v.text, w.text)
			return shortBool(holds[order+1]), ok
		}

		n, ok := v.number()
		other, hasOther := w.number()

		return shortBool(ok && hasOther && holds[cmp.Compare(n.float(), other.float())+1]), ok && hasOther
	}
}

func shortEquality(wanted bool) shortOperation {
	return func(v, w shortValue, _ *textScratch) (shortValue, bool) {
		isEqual, ok := v.equal(w)
		return shortBool(isEqual == wanted), ok
	}
}

// equal declines for a list, and for a text and a number, which may need a warning.
func (v shortValue) equal(w shortValue) (isEqual, ok bool) {
	if v.kind == isOther || w.kind == isOther {
		return false, false
	}

	if v.kind != w.kind {
		return false, min(v.kind, w.kind) < isNumber
	}

	return v.digits == w.digits && v.places == w.places && (v.kind != isText || v.text == w.text), true
}

// textScratch holds the texts that one evaluation makes. It only appends, so they stay valid until release.
type textScratch struct {
	buffer       []byte
	lower, upper cases.Caser
}

const (
	// maxScratch bounds the memory that a chain of + takes for its partial results.
	maxScratch = 64 << 10
	// casedChunk is how many bytes Caser.String converts at once. The result for Σ can depend on where a chunk ends.
	casedChunk = 128
)

var scratches = sync.Pool{New: func() any {
	return &textScratch{buffer: make([]byte, 0, 1024), lower: cases.Lower(language.Und), upper: cases.Upper(language.Und)}
}}

func borrowScratch(isNeeded bool) *textScratch {
	if !isNeeded {
		return nil
	}

	return scratches.Get().(*textScratch)
}

func (s *textScratch) release() {
	if s != nil {
		s.buffer = s.buffer[:0]
		scratches.Put(s)
	}
}

// reserve returns the memory for a new text, or false if the scratch is full.
func (s *textScratch) reserve(size int) (text []byte, ok bool) {
	start := len(s.buffer)
	if start+size > maxScratch {
		return nil, false
	}

	s.buffer = slices.Grow(s.buffer, size)[:start+size]

	return s.buffer[start:], true
}

func (s *textScratch) join(first, second string) (_ shortValue, ok bool) {
	text, ok := s.reserve(len(first) + len(second))
	copy(text[copy(text, first):], second)

	return shortText(stringView(text)), ok
}

// changeCase is caseFunction. firstLetter is the first of the 26 letters of ASCII that change.
func (s *textScratch) changeCase(v shortValue, firstLetter byte, full cases.Caser) (_ shortValue, ok bool) {
	text, ok := s.reserve(len(v.text))
	if !ok || v.kind != isText {
		return v, false
	}

	var allBits byte
	for i, letter := range bytesOf(v.text) {
		if allBits |= letter; letter-firstLetter < 26 {
			letter ^= 'a' - 'A'
		}

		text[i] = letter
	}

	if allBits < utf8.RuneSelf {
		return shortText(stringView(text)), true
	}

	if text, ok = s.reserve(casedChunk); !ok || len(v.text) > casedChunk {
		return v, false
	}

	full.Reset()
	size, _, err := full.Transform(text, bytesOf(v.text), true)

	return shortText(stringView(text[:size])), err == nil
}
