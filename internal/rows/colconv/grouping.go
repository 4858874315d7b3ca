package colconv

import "bytes"

// MayGroupThousands reports whether a number such as 1.250 has two readings: its mark may be the decimal sign, or
// separate thousands.
func MayGroupThousands(text []byte, mark byte) bool {
	text = bytes.TrimLeft(text, "+-")
	at := len(text) - len(".250")
	if at < 1 || at > 3 || text[at] != mark || text[0] == '0' {
		return false
	}

	for i, c := range text {
		if c-'0' > 9 && i != at {
			return false
		}
	}

	return true
}
