package console

import (
	"crypto/sha256"
	"fmt"
	"html/template"
	"math"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/mqbridge/mqb/internal/text/wording"
)

// Tones are the colours of states. Each also has a symbol.
const (
	toneOK      = "ok"
	toneWarning = "warning"
	toneFailed  = "failed"
	toneIdle    = "idle"
)

const unknown = "–"

var templateFuncs = template.FuncMap{
	"asset":     assetURL,
	"link":      link,
	"routeURL":  routeURL,
	"escape":    url.PathEscape,
	"number":    formatNumber,
	"count":     formatCount[int],
	"count64":   formatCount[int64],
	"rate":      formatRate,
	"size":      wording.Size[int64],
	"lag":       formatLag,
	"age":       func(t time.Time) string { return formatDuration(time.Since(t)) },
	"percent":   percentOf,
	"load":      wording.Percent,
	"sentences": splitCommands,
	"graph":     newGraph,
	"id":        elementID,
	"short":     shortPartition,
}

// formatNumber takes a negative number for unknown, as the API does.
func formatNumber(n int64) string {
	if n < 0 {
		return unknown
	}

	return humanize.Comma(n)
}

// formatCount is wording.Count with separators of thousands.
func formatCount[N int | int64](n N, noun string) string {
	_, inflected, _ := strings.Cut(wording.Count(n, noun), " ")
	return formatNumber(int64(n)) + " " + inflected
}

func capitalize(word string) string {
	first := min(1, len(word))
	return strings.ToUpper(word[:first]) + word[first:]
}

func formatRate(perSecond float64) string {
	if perSecond > 0 && perSecond < 10 {
		return fmt.Sprintf("%.1f/s", perSecond)
	}

	return formatNumber(int64(math.Round(perSecond))) + "/s"
}

func formatLag(lag int64, inBytes bool) string {
	if inBytes && lag > 0 {
		return wording.Size(lag)
	}

	return formatNumber(lag)
}

// formatDuration uses one unit, rounded down.
func formatDuration(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return fmt.Sprintf("%d s", max(0, d/time.Second))
	case d < 2*time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	}

	return fmt.Sprintf("%d days", d/(24*time.Hour))
}

func percentOf(part, whole int64) int64 {
	if part <= 0 || whole <= 0 {
		return 0
	}

	return min(100, int64(100*float64(part)/float64(whole)))
}

// elementID returns the id by which an update finds an element again. Names may have characters that an id can't.
func elementID(kind string, names ...string) string {
	digest := sha256.Sum256([]byte(strings.Join(names, "\x00")))
	return fmt.Sprintf("%s-%x", kind, digest[:8])
}

// shortPartition leaves out the directory of a file, and the middle of a long name. The end often has the partition's number.
func shortPartition(name string) string {
	if strings.HasPrefix(name, "/") {
		name = path.Base(name)
	}

	const head, tail = 10, 9
	if runes := []rune(name); len(runes) > head+tail+1 {
		return string(runes[:head]) + "…" + string(runes[len(runes)-tail:])
	}

	return name
}

// textPart is plain text, or a command.
type textPart struct {
	Text      string
	IsCommand bool
}

// splitCommands finds the commands of a next step, which are in backticks.
func splitCommands(text string) (parts []textPart) {
	pieces := strings.Split(text, "`")
	if len(pieces)%2 == 0 {
		return []textPart{{Text: text}}
	}

	for i, piece := range pieces {
		parts = append(parts, textPart{piece, i%2 == 1})
	}

	return parts
}
