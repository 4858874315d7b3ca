package httpbulk

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/failure/recordname"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/route"
)

// NameRecord implements recordname.Namer.
func (b *batchPlaces) NameRecord(m *message.Message) string {
	if i := int(m.Ordinal - b.first); i >= 0 && i < len(b.after) {
		return b.nameRecord(i, b.after[i])
	}

	return ""
}

// nameRecord names record i of the batch, given the place right after it. A batch has records of only one answer.
func (b *batchPlaces) nameRecord(i int, after place) string {
	path, before, taken := b.source.listPath(), b.from, after.Taken-1
	if i > 0 {
		before = b.after[i-1]
	}

	switch paging := b.source.paging; {
	case paging == byItem:
		return recordname.Row(path, []string{strings.TrimPrefix(b.source.read.Cursor.Item, "/")}, []string{after.Cursor})
	case paging == byEventID && after.Cursor != before.Cursor:
		return fmt.Sprintf("%s, event id %.100s", path, after.Cursor)
	case paging == byEventID:
		return "" // the event has no id
	case paging == byPage:
		return fmt.Sprintf("%s record %d of page %s", path, taken+1, b.from.Cursor)
	case paging == byOffset:
		offset, _ := strconv.Atoi(b.from.Cursor)
		return fmt.Sprintf("%s record at offset %d", path, offset+taken)
	case paging == unpaged:
		return fmt.Sprintf("%s record %d", path, taken+1)
	case b.from.Cursor == "null":
		return fmt.Sprintf("%s record %d of the first page", path, taken+1)
	case paging == byURL, strings.Contains(strings.TrimRight(b.from.Cursor, `="`), "="): // a link, or its query
		return fmt.Sprintf("%s record %d of %s", path, taken+1, namePage(b.from.Cursor))
	}

	return fmt.Sprintf("%s record %d of a page, at %.200s", path, taken+1, route.MaskURL(strings.Trim(b.from.Cursor, `"`)))
}

// pageParameter matches a parameter whose value is a small number, such as a page or an offset.
var pageParameter = regexp.MustCompile(`^\w{1,32}=\d{1,7}$`)

// namePage leaves out most of a link. It may repeat the query of the first request, which can have a secret under any name.
func namePage(cursor string) string {
	var link string
	_ = json.Unmarshal([]byte(cursor), &link) // any other cursor has no parameters
	query := link[strings.Index(link, "?")+1:]

	numbers := slices.DeleteFunc(strings.Split(query, "&"), func(parameter string) bool { return !pageParameter.MatchString(parameter) })
	if len(numbers) == 0 {
		return "a later page"
	}

	return "the page with " + strings.Join(numbers, "&")
}
