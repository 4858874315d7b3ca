// Package lists has what package slices lacks.
package lists

// Map returns the converted items. The result is never nil, so JSON shows it as [].
func Map[T, R any](items []T, convert func(T) R) []R {
	out := make([]R, len(items))
	for i, item := range items {
		out[i] = convert(item)
	}

	return out
}
