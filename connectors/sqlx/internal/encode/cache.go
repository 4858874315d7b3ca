package encode

// maxCached bounds the memory of a Cache.
const maxCached = 1000

// Cache holds SQL by the columns that it writes. The messages determine these, so a full cache
// starts again. The zero value is empty.
type Cache[K comparable, V any] map[K]V

// Put adds a statement.
func (c *Cache[K, V]) Put(key K, value V) {
	if *c == nil || len(*c) == maxCached {
		*c = Cache[K, V]{}
	}

	(*c)[key] = value
}
