package inspect

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cluster/api/client"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/wait"
	"github.com/mqbridge/mqb/lease"
)

// reportInterval returns how often the slowest node reports its counters.
func reportInterval(v api.Leases) time.Duration {
	return max(2*time.Second, time.Duration(v.Summary.ReportSeconds*float64(time.Second)))
}

// topReports is the number of reports over which rates are measured. Over fewer, they would jump.
const topReports = 3

// Top is the output of the top command.
type Top struct {
	Routes     []TopRow `json:"routes"`
	Nodes      []TopRow `json:"nodes"`
	Partitions []TopRow `json:"partitions"`
	// Problems are errors of whole routes, which may have no partitions.
	Problems []api.Problem `json:"problems,omitempty"`

	broken []api.Lease
}

// TopRow is one line of the output.
type TopRow struct {
	Route     string `json:"route,omitempty"`
	Partition string `json:"partition,omitempty"`
	Node      string `json:"node,omitempty"`
	// State is the worst state of the partitions in the row.
	State lease.State `json:"state,omitempty"`
	// Stale is true if the status of a partition in the row is stale.
	Stale bool `json:"stale,omitempty"`
	// Reason says why a broken partition doesn't run.
	Reason string `json:"reason,omitempty"`
	// Broken of Total partitions should run and don't.
	Broken int `json:"broken"`
	// Running of Total partitions run.
	Running int     `json:"running"`
	Total   int     `json:"total"`
	Read    float64 `json:"read_per_second"`
	Written float64 `json:"written_per_second"`
	// Lag is the sum over all partitions; -1 is unknown.
	Lag        int64 `json:"lag"`
	LagInBytes bool  `json:"lag_in_bytes,omitempty"`
	// LagSeconds is the maximum of all partitions; -1 is unknown.
	LagSeconds int64 `json:"lag_seconds"`
	// Load is the sum of api.Lease.Load, so 1 is all CPUs of one node. It is nil if no owner reports it.
	Load *float64 `json:"load,omitempty"`
	// Legs are the outputs of a partition that has several.
	Legs []TopLeg `json:"legs,omitempty"`

	mixed bool // some partitions count lag in records and some in bytes, so there is no sum
}

// TopLeg has the rates of one output.
type TopLeg struct {
	Name    string  `json:"name"`
	Read    float64 `json:"read_per_second"`
	Written float64 `json:"written_per_second"`
}

// TopCommand returns mqbctl top.
func TopCommand(c *cli.App) *cobra.Command {
	var once bool
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show live rates, lag and load of routes, nodes and partitions",
		Long: `Show live rates, lag and load of routes, nodes and partitions. Press q to quit.

With --once, -o json or -o yaml, or without a terminal, the command measures until each
node has reported, 2 to 10 seconds, and prints the result once.`,
		Args: cobra.NoArgs,
		RunE: c.WithClient(func(cmd *cobra.Command, _ []string, cl *client.Client) error {
			if once || c.Format != "table" || !cli.IsTerminal(c.Out) {
				return topOnce(cmd.Context(), c, cl)
			}

			return topLive(cmd.Context(), c, cl)
		}),
	}
	cmd.Flags().BoolVar(&once, "once", false, "print the result once and exit")
	return cmd
}

func topOnce(ctx context.Context, c *cli.App, cl *client.Client) error {
	var m RateMeter
	v, err := cl.Leases(ctx, "")
	if err != nil {
		return err
	}

	m.AddSample(v, time.Now())
	if err := wait.Sleep(ctx, reportInterval(v)+500*time.Millisecond); err != nil {
		return err
	}

	if v, err = cl.Leases(ctx, ""); err != nil {
		return err
	}

	top := m.AddSample(v, time.Now())
	return c.Print(top, func(w io.Writer) { TopTable(w, briefTop(c, top), 0) })
}

func topLive(ctx context.Context, c *cli.App, cl *client.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if in, ok := c.In.(*os.File); ok {
		defer cli.ReadKeys(in, func(key byte) {
			if key == 'q' || key == 'Q' || key == 3 {
				cancel()
			}
		})()
	}

	fmt.Fprint(c.Out, "\x1b[?25l") // hide the cursor
	defer fmt.Fprint(c.Out, "\x1b[?25h")
	var m RateMeter
	for range wait.Poll(ctx, time.Second) {
		v, err := cl.Leases(ctx, "")
		if ctx.Err() != nil {
			return nil
		}

		var screen bytes.Buffer
		rows, _ := cli.WindowSize(c.Out)
		if err != nil {
			fmt.Fprintf(&screen, "mqbctl: %s\n", cli.SafeText(api.AsError(err).Message))
		} else {
			fmt.Fprintf(&screen, "mqb top  %s   %s   q quits\n\n", time.Now().Format("15:04:05"), v.Summary.Text)
			TopTable(&screen, briefTop(c, m.AddSample(v, time.Now())), rows-3)
		}

		fmt.Fprint(c.Out, cli.ClearScreen, strings.TrimSuffix(screen.String(), "\n"))
	}

	fmt.Fprintln(c.Out)
	return nil
}

// TopTable writes broken partitions first, then the busiest. limit is the maximum number of
// lines; 0 is no limit.
func TopTable(w io.Writer, top Top, limit int) {
	var b bytes.Buffer
	for _, p := range top.Problems {
		fmt.Fprintf(&b, "%s: %s\n", cli.SafeText(p.Route), cli.SafeText(p.Error))
	}

	cli.PrintReasons(&b, top.broken, time.Now())
	if b.Len() > 0 {
		fmt.Fprintln(&b)
	}

	rate := func(r TopRow) []string {
		return []string{fmt.Sprintf("%.0f", r.Read), fmt.Sprintf("%.0f", r.Written), cli.FormatLag(r.Lag, r.LagInBytes), cli.FormatDelay(r.Lag, r.LagSeconds), formatLoad(r.Load)}
	}
	rows := func(list []TopRow, head func(TopRow) []string) [][]string {
		out := make([][]string, 0, len(list))
		for _, r := range list {
			out = append(out, append(head(r), rate(r)...))
			for _, leg := range r.Legs {
				out = append(out, []string{"", "→ " + leg.Name, "", "", fmt.Sprintf("%.0f", leg.Read), fmt.Sprintf("%.0f", leg.Written), "", "", ""})
			}
		}

		return out
	}
	share := func(r TopRow) string {
		switch {
		case r.Broken > 0:
			return fmt.Sprintf("%s %d/%d", api.ShownState(r.State, r.Stale, r.Broken > 0), r.Broken, r.Total)
		case r.Running > 0:
			return fmt.Sprintf("running %d/%d", r.Running, r.Total)
		}

		return string(r.State)
	}
	cli.WriteTable(&b, "ROUTE STATE READ/S WRITTEN/S LAG BEHIND LOAD", rows(top.Routes, func(r TopRow) []string { return []string{r.Route, share(r)} }))
	fmt.Fprintln(&b)
	cli.WriteTable(&b, "NODE STATE READ/S WRITTEN/S LAG BEHIND LOAD", rows(top.Nodes, func(r TopRow) []string { return []string{r.Node, share(r)} }))
	fmt.Fprintln(&b)
	cli.WriteTable(&b, "ROUTE PARTITION NODE STATE READ/S WRITTEN/S LAG BEHIND LOAD", rows(top.Partitions, func(r TopRow) []string {
		return []string{r.Route, r.Partition, r.Node, api.ShownState(r.State, r.Stale, r.Broken > 0)}
	}))
	lines := strings.SplitAfter(b.String(), "\n")
	if limit > 0 && len(lines) > limit {
		lines = lines[:limit]
	}

	fmt.Fprint(w, strings.Join(lines, ""))
}

// RateMeter calculates rates from successive samples of counters.
type RateMeter struct{ Samples []counterSample }

type counterSample struct {
	at     time.Time
	counts map[ownerKey]lease.Counters
	ages   map[string]float64 // of the status of each node, in seconds
}

// ownerKey identifies a series of counters. They restart at 0 with a new owner.
type ownerKey struct{ route, partition, owner, leg string }

// AddSample adds a sample and returns the rates since the oldest one in the window.
func (m *RateMeter) AddSample(v api.Leases, now time.Time) Top {
	s := counterSample{at: now, counts: make(map[ownerKey]lease.Counters, len(v.Leases)), ages: map[string]float64{}}
	for _, l := range v.Leases {
		if l.StatusAge != nil {
			s.ages[l.Owner] = *l.StatusAge
		}

		if l.Counters != nil {
			s.counts[ownerKey{l.Route, l.Partition, l.Owner, ""}] = *l.Counters
		}

		for _, leg := range l.Legs {
			s.counts[ownerKey{l.Route, l.Partition, l.Owner, leg.Name}] = leg.Counters
		}
	}

	for len(m.Samples) > 1 && now.Sub(m.Samples[1].at) >= topReports*reportInterval(v) {
		m.Samples = m.Samples[1:]
	}

	m.Samples = append(m.Samples, s)
	first := m.Samples[0]

	top := Top{Problems: v.Problems}
	routes, nodes := map[string]*TopRow{}, map[string]*TopRow{}
	add := func(to map[string]*TopRow, key string, empty, r TopRow) {
		t := to[key]
		if t == nil {
			empty.Lag, empty.LagSeconds = -1, -1
			t = &empty
			to[key] = t
		}

		t.Total++
		t.Stale = t.Stale || r.Stale
		t.Running += r.Running
		t.Broken += r.Broken
		if t.State == "" || api.Severity(r.State) > api.Severity(t.State) {
			t.State = r.State
		}

		t.Read += r.Read
		t.Written += r.Written
		if r.Load != nil {
			t.Load = new(*cmp.Or(t.Load, new(0.0)) + *r.Load)
		}

		switch {
		case r.Lag < 0:
		case t.Lag >= 0 && t.LagInBytes != r.LagInBytes:
			t.Lag, t.mixed = -1, true // records and bytes have no sum
		case !t.mixed:
			t.Lag, t.LagInBytes = max(t.Lag, 0)+r.Lag, r.LagInBytes
		}

		t.LagSeconds = max(t.LagSeconds, r.LagSeconds)
	}
	for _, l := range v.Leases {
		r := TopRow{Route: l.Route, Partition: l.Partition, Node: l.Owner, State: l.State, Stale: l.Stale, Total: 1, Lag: l.Lag, LagInBytes: l.LagInBytes, LagSeconds: l.LagSeconds, Load: l.Load}
		if l.State == lease.StateRunning && !l.Stale {
			r.Running = 1
		}

		if l.Broken {
			r.Broken, r.Reason = 1, l.Reason
			top.broken = append(top.broken, l)
		}

		r.Read, r.Written = s.ratesSince(first, l, "")
		for _, leg := range l.Legs {
			read, written := s.ratesSince(first, l, leg.Name)
			r.Legs = append(r.Legs, TopLeg{leg.Name, read, written})
		}

		top.Partitions = append(top.Partitions, r)
		add(routes, l.Route, TopRow{Route: l.Route}, r)
		if l.Owner != "" {
			add(nodes, l.Owner, TopRow{Node: l.Owner}, r)
		}
	}

	for _, r := range routes {
		top.Routes = append(top.Routes, *r)
	}

	for _, r := range nodes {
		top.Nodes = append(top.Nodes, *r)
	}

	for _, list := range [][]TopRow{top.Routes, top.Nodes, top.Partitions} {
		slices.SortStableFunc(list, func(a, b TopRow) int {
			return cmp.Or(cmp.Compare(urgency(b), urgency(a)), cmp.Compare(b.Written, a.Written), cmp.Compare(a.Route, b.Route), cmp.Compare(a.Node, b.Node))
		})
	}

	return top
}

// ratesSince returns the records per second of a partition, or of one of its legs.
func (s counterSample) ratesSince(first counterSample, l api.Lease, leg string) (read, written float64) {
	key, elapsed := ownerKey{l.Route, l.Partition, l.Owner, leg}, s.at.Sub(first.at).Seconds()-s.ages[l.Owner]+first.ages[l.Owner]
	before, ok := first.counts[key]
	// A partition that has stopped has no rate, even if it ran earlier in the window.
	if !ok || elapsed <= 0 || l.State != lease.StateRunning && l.State != lease.StateDraining {
		return 0, 0
	}

	// If a node lost the partition and took it again, its counters restarted at 0.
	after := s.counts[key]
	return float64(max(0, after.Read-before.Read)) / elapsed, float64(max(0, after.Written-before.Written)) / elapsed
}

// urgency returns how urgently an operator should look at a row.
func urgency(r TopRow) int {
	if r.Broken == 0 {
		return 0
	}

	return 1 + api.Severity(r.State)
}
