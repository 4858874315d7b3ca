package avro

import (
	"fmt"
	"hash/crc64"
	"strings"
)

// Fingerprint returns the CRC-64-AVRO of the canonical form, which ignores logical types and defaults.
func (s *Schema) Fingerprint() uint64 { return s.fingerprint() }

func fingerprintOf(root *node) uint64 {
	const polynomial uint64 = 0xc15d213aa4d7a795 // also the first value; package crc64 inverts it, and the result

	return ^crc64.Update(^polynomial, crc64.MakeTable(polynomial), appendCanonical(nil, root, map[string]bool{}))
}

func appendCanonical(dst []byte, n *node, isDefined map[string]bool) []byte {
	switch base := baseNames[n.base]; {
	case n.base < kindFixed, n.isNamed() && isDefined[n.name]:
		return append(dst, quote(n.branchName())...)
	case n.element != nil:
		dst = fmt.Appendf(dst, `{"type":%q,%q:`, base, contentKeys[base])
		return append(appendCanonical(dst, n.element, isDefined), '}')
	case n.isNamed():
		dst, isDefined[n.name] = fmt.Appendf(dst, `{"name":%s,"type":%q,%q:`, quote(n.name), base, contentKeys[base]), true
	}

	if n.base == kindFixed {
		return fmt.Appendf(dst, "%d}", n.size)
	}

	dst, separator := append(dst, "["+strings.Join(n.symbols, ",")...), ""
	for _, branch := range n.branches {
		dst, separator = appendCanonical(append(dst, separator...), branch, isDefined), ","
	}

	for _, f := range n.fields {
		dst = fmt.Appendf(dst, `%s{"name":%s,"type":`, separator, quote(f.avroName))
		dst, separator = append(appendCanonical(dst, f.node, isDefined), '}'), ","
	}

	if n.base == kindUnion {
		return append(dst, ']')
	}

	return append(dst, "]}"...)
}
