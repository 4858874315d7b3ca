package wording

import "strings"

// Gist returns an error message without ids and words with a digit. Two tries that fail for the
// same reason have the same gist, even if their ports, durations or request ids differ.
func Gist(message string) string {
	words := strings.Fields(message)
	kept := make([]string, 0, len(words))
	for i, word := range words {
		isID := i > 0 && strings.HasSuffix(words[i-1], "ID:")
		if !isID && !strings.ContainsAny(word, "0123456789") {
			kept = append(kept, word)
		}
	}

	return strings.Join(kept, " ")
}
