package timetext

import "bytes"

// scanner reads the parts of a date from left to right.
type scanner struct {
	rest []byte
	// isLenient allows the forms that only Parse reads.
	isLenient bool
}

// number reads at most 9 digits, and returns how many there were.
func (s *scanner) number() (number, digits int) {
	for ; digits < 9 && digits < len(s.rest) && s.rest[digits]-'0' <= 9; digits++ {
		number = number*10 + int(s.rest[digits]-'0')
	}

	s.rest = s.rest[digits:]
	return number, digits
}

// skip reads one of the characters, if the text continues with one.
func (s *scanner) skip(characters string) bool {
	for i := range len(characters) {
		if len(s.rest) > 0 && s.rest[0] == characters[i] {
			s.rest = s.rest[1:]
			return true
		}
	}

	return false
}

// word reads a word in any letter case, after an optional space.
func (s *scanner) word(word string) bool {
	rest := bytes.TrimPrefix(s.rest, []byte(" "))
	if len(rest) < len(word) || !bytes.EqualFold(rest[:len(word)], []byte(word)) {
		return false
	}

	s.rest = rest[len(word):]
	return true
}

// dateParts reads three numbers with separators between them.
func (s *scanner) dateParts() (parts, digits [3]int, ok bool) {
	if s.isLenient && len(s.rest) > len("20260403") && s.rest[len("20260403")]|0x20 == 't' && s.rest[len("2026")]-'0' <= 9 {
		day, length := s.number()
		return [3]int{day / 1e4, day / 100 % 100, day % 100}, [3]int{4, 2, 2}, length == len("20260403")
	}

	for i := range parts {
		if i > 0 && !s.skip("-./ ") {
			return parts, digits, false
		}

		s.skip(" ") // as in 3. 4. 2026
		if parts[i], digits[i] = s.number(); digits[i] == 0 {
			return parts, digits, false
		}
	}

	return parts, digits, true
}

// read reads a whole text.
func (s *scanner) read(order string) (m Parts, ok bool) {
	parts, digits, ok := s.dateParts()
	switch {
	case !ok || digits[1] > 2:
		return m, false
	case digits[0] >= 4 && digits[2] <= 2:
		m.Year, m.Month, m.Day = parts[0], parts[1], parts[2]
	case digits[2] == 4 && order == "DMY":
		m.Day, m.Month, m.Year = parts[0], parts[1], parts[2]
	case digits[2] == 4 && order == "MDY":
		m.Month, m.Day, m.Year = parts[0], parts[1], parts[2]
	default:
		return m, false
	}

	if len(s.rest) > 0 && !bytes.Equal(s.rest, []byte(" BC")) && !(s.clock(&m) && s.zone(&m)) {
		return m, false
	}

	if s.word("BC") {
		m.Year = 1 - m.Year
	}

	return m, len(s.rest) == 0 && m.Month <= 12 && m.Day <= 31
}

// clock reads the time of day after a date.
func (s *scanner) clock(m *Parts) bool {
	s.skip(",")
	if !s.skip("Tt ") {
		return false
	}

	if s.isLenient {
		s.rest = bytes.TrimLeft(s.rest, " ")
	}

	if !s.clockParts(m) {
		return false
	}

	if isAfternoon := s.word("PM"); isAfternoon || s.word("AM") {
		if m.Hour < 1 || m.Hour > 12 {
			return false
		}

		if m.Hour %= 12; isAfternoon {
			m.Hour += 12
		}
	}

	return m.Hour < 24 && m.Minute < 60 && m.Second < 60
}

// clockParts reads 10:30 or 10:30:00.5. If lenient, it also reads 10:5, 1030 and 103000.5.
func (s *scanner) clockParts(m *Parts) bool {
	var hourDigits, minuteDigits int
	switch m.Hour, hourDigits = s.number(); {
	case s.skip(":"):
	case s.isLenient && hourDigits == len("1030"):
		m.Hour, m.Minute = m.Hour/100, m.Hour%100
		return true
	case s.isLenient && hourDigits == len("103000"):
		m.Hour, m.Minute, m.Second = m.Hour/1e4, m.Hour/100%100, m.Hour%100
		s.fraction(m)

		return true
	}

	if m.Minute, minuteDigits = s.number(); s.skip(":") {
		m.Second, _ = s.number()
		s.fraction(m)
	}

	return hourDigits > 0 && (minuteDigits == 2 || minuteDigits == 1 && s.isLenient)
}

// fraction reads an optional fraction of a second.
func (s *scanner) fraction(m *Parts) {
	if !s.skip(".,") {
		return
	}

	var digits int
	for m.Nanosecond, digits = s.number(); digits < 9; digits++ {
		m.Nanosecond *= 10
	}

	for len(s.rest) > 0 && s.rest[0]-'0' <= 9 {
		m.IsFiner, s.rest = m.IsFiner || s.rest[0] != '0', s.rest[1:]
	}
}

// zone reads an optional offset, such as Z, +02, +0200 or +00:53:28.
func (s *scanner) zone(m *Parts) bool {
	if s.word("Z") || s.word("UTC") {
		m.HasOffset = true
		return true
	}

	isWest := s.word("-")
	if !isWest && !s.word("+") {
		return true
	}

	hours, digits := s.number()
	var minutes, seconds int
	if digits == 4 {
		hours, minutes = hours/100, hours%100
	} else if s.skip(":") {
		if minutes, _ = s.number(); s.skip(":") {
			seconds, _ = s.number()
		}
	}

	if m.Offset, m.HasOffset = hours*3600+minutes*60+seconds, true; isWest {
		m.Offset = -m.Offset
	}

	if s.isLenient { // as package time
		return digits > 0 && hours <= 24 && minutes <= 60 && seconds < 60
	}

	return digits > 0 && hours < 24 && minutes < 60 && seconds < 60
}
