package httpbulk

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/mqbridge/mqb/internal/lib/logging"
)

const (
	// maxEmptyPages ends a list whose API has a new cursor for each empty page. Others have some amid their records.
	maxEmptyPages = 100
	// maxPromisedPages replaces it while the API says that more records follow. Reaching it is an error.
	maxPromisedPages = 1000
	// maxSamePages is how often in a row a list of changes may repeat a page.
	maxSamePages = 10
	// maxSeenCursors is how many cursors a run remembers to find a loop.
	maxSeenCursors = 100_000
)

// restartPass gives up a cursor that no longer fits, and keeps the mark.
func (r *reader) restartPass(reason string, restarted int64) {
	r.claim.Log.Warn(reason+", so the changes since the last complete reading are read again", logging.Surprise)
	r.at = place{Cursor: r.read.start(), Pass: pass{From: r.at.Pass.From, Restarted: restarted}, steps: r.at.steps}
}

// warnOfFinalEnd tells a route that waits for new records, or has come back for them, that it will get none.
func (r *reader) warnOfFinalEnd() {
	spec := r.claim.Spec
	expectsMore := r.isResumed || !spec.ExitOnEmpty

	if spec.Schedule != nil {
		expectsMore = !spec.Schedule.ReadsAll
	}

	if expectsMore && !r.hasWarned {
		r.hasWarned = true
		r.claim.Log.Warn("the list has ended without a cursor for later records, so this route will never get new ones; "+
			"ask for changes with read.since, or use a schedule with read: all", logging.Surprise)
	}
}

// usePage refuses a page that repeats the previous one, unless the API has moved its cursor.
func (r *reader) usePage(p *page, err error) error {
	if err != nil {
		return err
	}

	if p.hasMore && !p.items.More() && r.emptyPages >= maxPromisedPages {
		return r.mistake(fmt.Errorf("read.end_when is still false after %d empty pages", maxPromisedPages), "correct the expression")
	}

	isNamed := r.paging == byURL || r.paging == byResponse

	switch {
	case !p.items.More() || p.sum != r.at.Previous || isNamed && p.following != r.requested:
		r.samePages = 0
	// A record that changes enters the list of changes, and pushes the others to the next page. An API that ignores
	// the cursor still stops the run, and no position past its pages is stored.
	case r.changes != nil && (r.paging == byOffset || r.paging == byPage) && r.samePages < maxSamePages:
		r.samePages++
	case isNamed && p.isLast: // a last page that names itself has nothing new
		p.items = json.NewDecoder(strings.NewReader(""))
	default:
		return r.mistake(errors.New("the API has sent the same page again"), "check the name of the parameter that has {cursor}")
	}

	r.answer = p

	return nil
}

// finishAnswer moves r.at to the next page, after the last record of an answer.
func (r *reader) finishAnswer() {
	p, isPage := r.answer.(*page)
	r.closeAnswer()

	next := place{Cursor: r.at.Cursor, Previous: r.at.Previous, Pass: r.at.Pass, steps: r.at.steps}
	if isPage && r.count > 0 {
		next.Previous = p.sum
	}

	number, _ := strconv.Atoi(r.requested)
	isLast := !isPage || p.isLast || r.count == 0 && !p.hasMore

	if isPage && r.count == 0 && !isLast && r.paging == byPage {
		r.emptyPages++
	}

	switch r.paging {
	case byOffset:
		next.Cursor, r.isDrained = strconv.Itoa(number+r.count), isLast
	case byPage:
		next.Cursor, next.IsEnd = strconv.Itoa(number+1), isLast
	case byItem, byEventID:
		r.isDrained = isLast
	case byResponse, byURL:
		isLast = r.follow(&next, p)
	case unpaged:
		next.IsEnd, isLast = true, true
	}

	if isLast && isPage && p.doubt != "" && !r.hasDoubted {
		r.hasDoubted = true
		r.claim.Log.Warn("the list ends with an answer that reports a failure in "+p.doubt+", so records may be missing; describe the API's errors in read.error_when", logging.Loss)
	}

	if isLast && r.changes != nil {
		next, r.isDrained, r.emptyPages = place{Cursor: r.read.start(), Pass: r.changes.finish(next.Pass), steps: next.steps}, true, 0
		clear(r.seen)
	}

	r.at = next
}

// follow moves a place to the cursor that a page has named. It reports whether the API has shown that no page follows for now.
func (r *reader) follow(next *place, p *page) (isLast bool) {
	cursor := p.following
	if cursor == "" && p.isLast && r.count == 0 { // later records will be on this page
		cursor = r.requested
	}

	isLast = cursor == "" || p.isLast || r.count == 0 && cursor == r.requested

	if len(r.seen) >= maxSeenCursors {
		clear(r.seen)
	}

	if p.isLast {
		r.emptyPages = 0
	} else if r.count > 0 {
		r.seen[r.requestSum(r.requested)] = true
	} else if r.emptyPages++; r.emptyPages == maxEmptyPages && !p.hasMore {
		r.claim.Log.Warn("the API has more pages, but they are empty, so this counts as the end of the list", "pages", maxEmptyPages, logging.Loss)
	}

	if next.IsEnd = cursor == ""; !next.IsEnd {
		next.Cursor, next.IsLoop = cursor, !p.isLast && r.seen[r.requestSum(cursor)]
		r.isDrained = isLast || r.count == 0 && !p.hasMore && r.emptyPages >= maxEmptyPages
	}

	return isLast
}

// requestSum identifies the request at a cursor. A link may lead to the first page, whose cursor is null.
func (r *reader) requestSum(cursor string) uint64 {
	if r.paging == byURL {
		cursor = r.addressAt(cursor, r.at.Pass.From)
	}

	return checksum(0, []byte(cursor))
}
