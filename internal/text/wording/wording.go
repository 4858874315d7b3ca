// Package wording puts numbers and suggestions into messages for people.
package wording

import "fmt"

// Count returns the number with its noun, such as 1 record or 2 records.
func Count[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}

	return fmt.Sprintf("%d %ss", n, noun)
}

// Size returns a number of bytes with a binary unit.
func Size[N int64 | uint64](n N) string {
	v, unit := float64(n), 0
	for v >= 1024 && unit < 5 {
		v, unit = v/1024, unit+1
	}

	if unit == 0 {
		return fmt.Sprintf("%d B", n)
	}

	return fmt.Sprintf("%.1f %ciB", v, "KMGTP"[unit-1])
}
