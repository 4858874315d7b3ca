package console

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/lease"
)

const routesPerPage = 50

type overviewPage struct {
	Headline headline
	Search   string
	Routes   int
	Rows     []routeRow
	Pager    pager
	// The rest is about the whole cluster, whatever the search.
	Nodes, MissingNodes, Partitions int
	Rate                            float64
	Letters                         int64
}

// headline answers in one sentence whether everything moves.
type headline struct {
	Tone, Text string
	// Since continues the sentence, unless it is zero.
	Since time.Time
}

func showOverview(v *visit) error {
	var rows []routeRow
	var nodes api.Nodes
	var calls errgroup.Group
	calls.Go(func() (err error) { rows, err = v.listRoutes(); return err })
	calls.Go(func() (err error) { nodes, err = v.api.Nodes(v.ctx); return err })
	if err := calls.Wait(); err != nil {
		return err
	}

	content := overviewPage{Headline: summarizeRoutes(rows), Search: v.query("q"), Routes: len(rows), Nodes: len(nodes.Nodes)}
	for _, row := range rows {
		content.Partitions += row.Partitions
		content.Rate += row.Rate
		content.Letters += max(row.Letters.Count, 0)
	}

	// The title shows trouble in the browser's tab.
	title := "Overview"
	if counts := countTroubles(rows); len(counts) > 0 {
		title = formatCount(counts[0].Routes, "route") + " " + counts[0].State
	}

	content.MissingNodes = countIf(nodes.Nodes, isMissing)
	search := strings.ToLower(content.Search)
	rows = slices.DeleteFunc(rows, func(row routeRow) bool { return !strings.Contains(strings.ToLower(row.Name), search) })
	content.Rows, content.Pager = paginate(v.r.URL, rows, routesPerPage)

	v.render(page{Template: "overview", Title: title, Section: "overview", Refresh: live, Content: content})
	return nil
}

// listRoutes returns all routes, the most urgent first.
func (v *visit) listRoutes() ([]routeRow, error) {
	var routes api.Routes
	var letters api.WaitingLetters
	var calls errgroup.Group
	calls.Go(func() (err error) { routes, err = v.api.Routes(v.ctx); return err })
	calls.Go(func() (err error) { letters, err = v.api.WaitingLetters(v.ctx); return err })
	if err := calls.Wait(); err != nil {
		return nil, err
	}

	rows := lists.Map(routes.Routes, func(route api.Route) routeRow { return newRouteRow(route, letters) })
	slices.SortStableFunc(rows, func(a, b routeRow) int { return cmp.Compare(a.urgency(), b.urgency()) })
	return rows, nil
}

func countTroubles(rows []routeRow) []api.StateCount {
	return api.CountTroubles(lists.Map(rows, func(row routeRow) api.Route { return row.Route }))
}

// summarizeTroubles counts each route with trouble, so that worse ones don't hide it.
func summarizeTroubles(rows []routeRow, counts []api.StateCount) headline {
	summary := headline{Tone: toneWarning, Text: shareOf(counts[0].Routes, len(rows), "is", "are") + " " + counts[0].State}
	for _, row := range rows {
		if row.IsStopped() {
			summary.Tone = toneFailed
		}

		if row.Trouble != nil && !row.Trouble.Since.IsZero() && (summary.Since.IsZero() || row.Trouble.Since.Before(summary.Since)) {
			summary.Since = row.Trouble.Since
		}
	}

	for i, count := range counts[1:] {
		separator := ", "
		if i == len(counts)-2 {
			separator = " and "
		}

		summary.Text += separator + formatNumber(int64(count.Routes)) + " " + count.State
	}

	switch {
	case summary.Since.IsZero():
	case len(counts) == 1 && counts[0].Routes == 1:
		summary.Text = shareOf(1, len(rows), "has", "have") + " been " + counts[0].State
	default:
		summary.Text += ", the first"
	}

	return summary
}

func summarizeRoutes(rows []routeRow) headline {
	if counts := countTroubles(rows); len(counts) > 0 {
		return summarizeTroubles(rows, counts)
	}

	for _, kind := range []struct {
		object  string
		matches func(routeRow) bool
	}{
		{"dropped fields", routeRow.DropsFields},
		{"dead letters", func(row routeRow) bool { return row.Letters.Count > 0 }},
		{"a step that doesn't find its field", func(row routeRow) bool { return row.Fields != nil }},
	} {
		if n := countIf(rows, kind.matches); n > 0 {
			return headline{Tone: toneWarning, Text: "Nothing is stopped, but " + strings.ToLower(shareOf(n, len(rows), "has", "have")) + " " + kind.object}
		}
	}

	return summarizeHealthyRoutes(rows)
}

func summarizeHealthyRoutes(rows []routeRow) headline {
	running := countIf(rows, func(row routeRow) bool { return row.ShownState() == string(lease.StateRunning) })
	done := countIf(rows, func(row routeRow) bool { return row.ShownState() == string(lease.StateDone) })

	text := shareOf(running+done, len(rows), "is", "are")
	switch {
	case running+done == 0:
		return headline{Tone: toneIdle, Text: "No route is running, and none is broken"}
	case done == 0:
		text += " running"
	case running == 0:
		text += " done"
	default:
		text += " running or done"
	}

	if running+done < len(rows) {
		text += ", and none is broken"
	}

	return headline{Tone: toneOK, Text: text}
}

// shareOf returns the subject and the verb of a sentence about n routes, such as "1 of 12 routes has".
func shareOf(n, total int, singular, plural string) string {
	switch {
	case total == 1:
		return "The route " + singular
	case n == total:
		return "All " + formatCount(total, "route") + " " + plural
	case n == 1:
		return "1 of " + formatCount(total, "route") + " " + singular
	}

	return formatNumber(int64(n)) + " of " + formatCount(total, "route") + " " + plural
}

func countIf[T any](items []T, matches func(T) bool) (n int) {
	for _, item := range items {
		if matches(item) {
			n++
		}
	}

	return n
}
