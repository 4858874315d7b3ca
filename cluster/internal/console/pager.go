package console

import (
	"net/url"
	"strconv"
)

// pager describes the part of a long list that a page shows.
type pager struct {
	First, Last, Total int64
	// Previous and Next are links, or empty.
	Previous, Next string
}

// paginate returns the items that the parameter "page" of an address selects.
func paginate[T any](address *url.URL, items []T, size int) ([]T, pager) {
	query := address.Query()
	pages := max(1, (len(items)+size-1)/size)
	number, _ := strconv.Atoi(query.Get("page"))
	number = min(max(number, 1), pages)

	linkTo := func(other int) string {
		if other < 1 || other > pages {
			return ""
		}

		query.Set("page", strconv.Itoa(other))
		return address.EscapedPath() + "?" + query.Encode()
	}

	from, to := (number-1)*size, min(number*size, len(items))
	return items[from:to], pager{int64(from + 1), int64(to), int64(len(items)), linkTo(number - 1), linkTo(number + 1)}
}
