package jsontext

import "bytes"

// FindMember returns where the value of a member begins and ends in valid JSON, or zeros if the
// text is not an object with that member. If the name occurs twice, the last one counts.
func FindMember(p []byte, name string) (start, end int) {
	i := SkipSpace(p, 0)
	if p[i] != '{' {
		return 0, 0
	}

	for i = SkipSpace(p, i+1); p[i] != '}'; i = SkipSpace(p, i) {
		if p[i] == ',' {
			i = SkipSpace(p, i+1)
		}

		keyEnd, _ := SkipString(p, i)
		key := p[i+1 : keyEnd-1]
		if bytes.IndexByte(key, '\\') >= 0 {
			key = AppendUnescaped(nil, key)
		}

		value := SkipSpace(p, SkipSpace(p, keyEnd)+1) // after the colon
		if i, _ = Skip(p, value); string(key) == name {
			start, end = value, i
		}
	}

	return start, end
}
