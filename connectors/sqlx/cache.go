package sqlx

// maxCached bounds the memory of a statementCache.
const maxCached = 1000

// statementCache holds SQL by the columns that it writes. The messages determine these, so a full cache
// starts again. The zero value is empty.
type statementCache[K comparable, V any] map[K]V

func (c *statementCache[K, V]) put(key K, value V) {
	if *c == nil || len(*c) == maxCached {
		*c = statementCache[K, V]{}
	}

	(*c)[key] = value
}
