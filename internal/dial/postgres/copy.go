package postgres

// copyEscapes has the character after the backslash for each byte with a special meaning in COPY's text format.
var copyEscapes = [256]byte{'\\': '\\', '\n': 'n', '\r': 'r', '\t': 't'}

// AppendCopyText appends a value that isn't NULL in the text format of COPY.
func AppendCopyText(dst, text []byte) []byte {
	plain := 0
	for i, c := range text {
		if letter := copyEscapes[c]; letter != 0 {
			dst, plain = append(append(dst, text[plain:i]...), '\\', letter), i+1
		}
	}

	return append(dst, text[plain:]...)
}
