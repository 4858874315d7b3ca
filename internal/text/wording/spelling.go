package wording

import (
	"fmt"
	"strings"
)

// NearestWord returns the most similar candidate, or "" if more than a third of the
// letters differ.
func NearestWord(word string, candidates []string) string {
	best, bestDistance := "", max(1, len(word)/3)+1
	for _, c := range candidates {
		if d := EditDistance(strings.ToLower(word), c); d < bestDistance {
			best, bestDistance = c, d
		}
	}

	return best
}

// DidYouMean suggests the most similar candidate for a misspelled word, or returns "".
func DidYouMean(word string, candidates []string) string {
	if n := NearestWord(word, candidates); n != "" {
		return fmt.Sprintf("did you mean %q?", n)
	}

	return ""
}

// EditDistance counts insertions, deletions, substitutions and swaps of neighbours.
func EditDistance(first, second string) int {
	a, b := []rune(first), []rune(second)
	var before []int
	last := make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}

	for i := 1; i <= len(a); i++ {
		row := make([]int, len(b)+1)
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}

			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}

		before, last = last, row
	}

	return last[len(b)]
}
