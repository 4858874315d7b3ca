package remedy

// CursorRefused is for an API that refuses the request with the stored cursor.
func CursorRefused(p Partition) string {
	return "check url and read; if the cursor has expired, " + p.restart(Unknown.Repeats("the list"))
}

// PagesLoop is for a position at which an API's next page is an earlier one. The position remembers that, so a fix alone doesn't help.
func PagesLoop(p Partition) string {
	return "correct read.cursor or the API, and then " + p.restart(Unknown.Repeats("the list"))
}
