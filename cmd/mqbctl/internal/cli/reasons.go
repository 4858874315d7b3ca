package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/lease"
)

// FailureTimes says how long something has failed, and when it is tried again. Each time may be zero.
func FailureTimes(since, next, now time.Time) string {
	if now.IsZero() {
		return ""
	}

	var text string
	if !since.IsZero() {
		text = "; failing for " + FormatAge(since, now)
	}

	if next.After(now) { // a status is not rewritten for each retry
		text += fmt.Sprintf(" (next try in %s)", next.Sub(now).Round(time.Second))
	}

	return text
}

// PrintReasons lists why partitions make no progress, with one line for all partitions that have the
// same reason. A zero now leaves out all times.
func PrintReasons(w io.Writer, leases []api.Lease, now time.Time) {
	type group struct{ route, state, reason string }
	var order []group
	members := map[group][]string{}
	since, next := map[group]time.Time{}, map[group]time.Time{}
	for _, l := range leases {
		if l.Waits != "" && !l.Broken {
			l.State, l.Reason = "waits", l.Waits
		}

		if l.Reason == "" || !l.Broken && (l.State == lease.StateRunning || l.State == lease.StateDone) {
			continue
		}

		g := group{l.Route, l.ShownState(), l.Reason}
		if members[g] == nil {
			order = append(order, g)
		}

		members[g] = append(members[g], l.Partition)
		if t := l.FailingSince; !t.IsZero() && (since[g].IsZero() || t.Before(since[g])) {
			since[g] = t
		}

		if t := l.NextTry; t.After(now) && (next[g].IsZero() || t.Before(next[g])) {
			next[g] = t
		}
	}

	if len(order) > 0 {
		fmt.Fprintln(w)
	}

	for _, g := range order {
		who := strings.Join(members[g], ", ")
		if n := len(members[g]); n > 3 {
			who = fmt.Sprintf("%d partitions", n)
		}

		fmt.Fprintf(w, "%s %s %s: %s%s\n", SafeText(g.route), SafeText(who), g.state, SafeText(g.reason), FailureTimes(since[g], next[g], now))
	}
}
