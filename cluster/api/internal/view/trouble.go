package view

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/cluster/api/internal/words"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/internal/flow/throttle"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// finding is the trouble of a partition, or of a whole route.
type finding struct {
	cause.Cause
	since time.Time
	// text is the error, or the reason why no node runs the partition.
	text string
	node string
}

// isRemark reports whether the partition works in spite of the finding.
func (f *finding) isRemark() bool {
	return f.Kind == actors.CausePartial || f.Kind == actors.CauseDiffers || f.Kind == cause.Unread || f.Kind == cause.Throttled
}

// rank orders findings by how much they explain.
func (f *finding) rank() int {
	switch {
	case f.Kind == words.KindStale: // all else that its node has said is out of date
		return 3
	case f.isRemark(), f.Kind == cause.NoMemory: // it explains no failure
		return 0
	case f.Kind.IsVague():
		return 1
	}

	return 2
}

// nodePartition is a partition in the status of a node.
type nodePartition struct {
	node string
	Key
}

// troubleFinder finds the trouble of routes in a Snapshot.
type troubleFinder struct {
	*Snapshot
	causes   map[nodePartition]*lease.PartitionStatus // only those with a cause
	problems map[string]*finding                      // by route
}

func (s *Snapshot) newTroubleFinder() *troubleFinder {
	f := &troubleFinder{Snapshot: s, causes: map[nodePartition]*lease.PartitionStatus{}, problems: map[string]*finding{}}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		status := s.Statuses[node]
		for i := range status.Partitions {
			if p := &status.Partitions[i]; p.Cause.Kind != "" && p.Cause != throttle.ByLimiter && !p.Cause.IsOwnShortage(p.Route) {
				f.causes[nodePartition{node, Key{p.Route, p.Partition}}] = p
			}
		}

		for _, problem := range status.Routes {
			if f.problems[problem.Route] == nil {
				f.problems[problem.Route] = &finding{Cause: problem.Cause.Or(cause.Cause{Kind: cause.Failing}), since: problem.Since, text: problem.Error, node: node}
			}
		}
	}

	return f
}

// ofPartition returns the trouble of a partition, or nil.
func (f *troubleFinder) ofPartition(row *wire.Lease) *finding {
	key := Key{row.Route, row.Partition}
	node := cmp.Or(row.Owner, f.Assignments[key].Node)
	found := finding{since: row.FailingSince, node: node}
	if row.Broken {
		found.text = row.Reason
	}

	switch status := f.causes[nodePartition{node, key}]; {
	case row.Stale:
		found = finding{Cause: cause.Cause{Kind: words.KindStale}, since: time.Now().Add(-f.pulses[node].age).Truncate(time.Second), node: node}
	case row.State == lease.StateWedged:
		found.Kind, found.since = words.KindWedged, row.Since
	case row.State == lease.StateSuspended:
		found.Kind, found.since = words.KindSuspended, row.Since
	case status != nil:
		found.Cause, found.since = status.Cause, cmp.Or(status.FailingSince, status.WaitingSince)
	case row.State == lease.StateUnassigned && row.Broken && (row.FailingSince.IsZero() || !isMoving(row)):
		found.Kind = words.KindUnassigned
	case !row.FailingSince.IsZero(): // its new owner hasn't tried yet
		found.Cause = f.Totals[Key{f.Routes[row.Route].UID, row.Partition}].Cause.Or(cause.Cause{Kind: cause.Failing})
	case row.Broken:
		found.Kind, found.since = cause.Failing, row.Since
	case row.Waits != "":
		found.Cause = cause.Cause{Kind: cause.Unread, Side: cause.Input, Object: row.Partition, Hint: row.Waits}
	default:
		return nil
	}

	return new(found)
}

// isMoving reports whether a partition without an owner only waits for the scheduler.
func isMoving(row *wire.Lease) bool {
	return strings.HasSuffix(row.Reason, waitingForScheduler) || strings.HasSuffix(row.Reason, noScheduler)
}

// ofRoute returns all trouble of a route, and whether some partition works.
func (f *troubleFinder) ofRoute(name string, about About, rows []wire.Lease) (findings []*finding, isFlowing bool) {
	var lastStart time.Time
	for i := range rows {
		found := f.ofPartition(&rows[i])
		if found != nil {
			findings = append(findings, found)
		}

		isFlowing = isFlowing || found != nil && found.Kind == cause.Unread
		if rows[i].State == lease.StateRunning && (found == nil || found.Kind == cause.Unacknowledged || found.isRemark()) {
			isFlowing = true
			if rows[i].Since.After(lastStart) {
				lastStart = rows[i].Since
			}
		}
	}

	problem := f.problems[name]
	if about.Error != "" && problem == nil {
		problem = &finding{Cause: cause.Cause{Kind: cause.Invalid}, text: about.Error}
	}

	// A listing that has failed is repeated only after a long pause. A later start shows that the input is back.
	if problem == nil || len(findings) == 0 && lastStart.After(problem.since) && failsEachStart(problem.Kind) {
		return findings, isFlowing
	}

	// Readers may take a while to notice that their input is gone.
	return append(findings, problem), isFlowing && problem.Kind != cause.Missing || problem.Kind == cause.Unread
}

func failsEachStart(kind cause.Kind) bool {
	return kind == cause.Password || kind == cause.Login || kind == cause.Missing || kind == cause.Unreachable
}

// trouble returns the Trouble of a route, or nil.
func (f *troubleFinder) trouble(name string, about About, rows []wire.Lease) *wire.Trouble {
	if f.Routes[name].Paused || !about.Enabled {
		return nil
	}

	findings, isFlowing := f.ofRoute(name, about, rows)
	if len(findings) == 0 {
		return nil
	}

	chief := mostTelling(findings)
	trouble := &wire.Trouble{Kind: string(chief.Kind), Stopped: !isFlowing}
	trouble.Cause, trouble.Next = chief.describe(name)
	if chief.isBlocking(about) {
		trouble.Next = words.Capitalize(chief.adviseBlocked(name)) + "."
	}

	if others := countOtherRemedies(findings, chief); others > 0 {
		trouble.Next += fmt.Sprintf(" `mqbctl leases %s` has the commands for %s.", name, wording.Count(others, "more partition"))
	}

	if chief.Kind != words.KindUnassigned {
		trouble.Detail = f.details.brief(name, chief.text)
	}

	for _, found := range findings {
		if !found.since.IsZero() && (trouble.Since.IsZero() || found.since.Before(trouble.Since)) {
			trouble.Since = found.since
		}
	}

	return trouble
}

var quotedCommand = regexp.MustCompile("`mqbctl [^`]+`")

// countOtherRemedies counts the partitions that need a command of their own.
func countOtherRemedies(findings []*finding, chief *finding) (count int) {
	advised := quotedCommand.FindAllString(chief.Hint, -1)
	for _, found := range findings {
		if commands := quotedCommand.FindAllString(found.Hint, -1); commands != nil && !slices.Equal(commands, advised) {
			count++
		}
	}

	return count
}

// mostTelling returns the first of the findings that explain most.
func mostTelling(findings []*finding) *finding {
	return slices.MaxFunc(findings, func(a, b *finding) int { return a.rank() - b.rank() })
}

// detailCache keeps shortened errors. Shortening the errors of a thousand routes would slow each overview down.
type detailCache struct {
	mu     sync.Mutex
	byText map[string]string
}

// maxDetails bounds a detailCache, and maxDetailRunes each of its results.
const maxDetails, maxDetailRunes = 4096, 500

// brief returns the error of a route for people. A nil cache remembers nothing.
func (c *detailCache) brief(route, text string) string {
	// Without the name, the routes of one outage have the same text.
	text = strings.ReplaceAll(text, "route "+route+": ", "")
	if runes := []rune(text); len(runes) > 2*maxDetailRunes {
		text = string(runes[:2*maxDetailRunes])
	}

	if c == nil {
		return briefDetail(text)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	detail, ok := c.byText[text]
	if !ok {
		if c.byText == nil || len(c.byText) == maxDetails {
			c.byText = map[string]string{}
		}

		detail = briefDetail(text)
		c.byText[text] = detail
	}

	return detail
}

func briefDetail(text string) string {
	detail := []rune(wording.Brief(text))
	if len(detail) <= maxDetailRunes {
		return string(detail)
	}

	// Half a command would do something else.
	start := string(detail[:maxDetailRunes])
	if at := strings.LastIndex(start, "`mqbctl "); at >= 0 && strings.Count(start[at:], "`") == 1 {
		start = start[:at]
	}

	return start + "…"
}

// ThrottledRoutes returns what slows each route down. A service comes before a limiter, which is no trouble.
func (s *Snapshot) ThrottledRoutes() map[string]cause.Cause {
	byRoute := map[string]cause.Cause{}
	for _, node := range slices.Sorted(maps.Keys(s.Statuses)) {
		for _, p := range s.Statuses[node].Partitions {
			if known, ok := byRoute[p.Route]; p.Cause.Kind == cause.Throttled && (!ok || known == throttle.ByLimiter) {
				byRoute[p.Route] = p.Cause
			}
		}
	}

	return byRoute
}

// adviseBlocked is the advice for a route that a record blocks. The role read and older nodes give no hint. Then it is
// unknown whether the record is at fault.
func (f *finding) adviseBlocked(route string) string {
	return cmp.Or(f.Hint, remedy.Stop{Route: route}.Lossless())
}

// AdviseBlocked returns the advice for the partitions that have stopped at a record.
func (s *Snapshot) AdviseBlocked(leases []wire.Lease, about map[string]About) map[Key]string {
	finder, advice := s.newTroubleFinder(), map[Key]string{}
	for i := range leases {
		if found := finder.ofPartition(&leases[i]); found != nil && found.isBlocking(about[leases[i].Route]) {
			advice[Key{leases[i].Route, leases[i].Partition}] = found.adviseBlocked(leases[i].Route)
		}
	}

	return advice
}

func (f *finding) isBlocking(about About) bool { return f.Kind == cause.BadRecord && !about.IsSync }

func (f *finding) describe(route string) (sentence, next string) {
	return words.DescribeTrouble(route, f.Cause, f.node, f.text)
}
