package run

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/internal/lib/lists"
	"github.com/mqbridge/mqb/internal/text/wording"
	"github.com/mqbridge/mqb/lease"
)

// Summary has the results of a run so far.
type Summary struct {
	Records int64 `json:"records"`
	// Read counts the input; Counters says what happened to it.
	Read     int64          `json:"read"`
	Counters lease.Counters `json:"counters"`
	// FilterRemovals counts the deletes that filters and switches made of changes that didn't match.
	FilterRemovals int64 `json:"filter_removals,omitempty"`
	// DroppedFields counts the fields that were dropped from records, by name.
	DroppedFields map[string]int64 `json:"dropped_fields,omitempty"`
	dropHint      string
	Bytes         int64   `json:"bytes"`
	Seconds       float64 `json:"seconds"`
	Rate          float64 `json:"records_per_second"`
	// FenceSeconds is how long writers waited for claims and commits. RunSeconds is how
	// long they ran. Both are sums over all partitions.
	FenceSeconds float64  `json:"fence_seconds"`
	RunSeconds   float64  `json:"run_seconds"`
	Partitions   int      `json:"partitions"`
	Done         int      `json:"done"`
	Errors       []string `json:"errors,omitempty"`

	ended     map[partitionKey]bool // whether a partition is done or stopped with an error
	stopped   []api.Lease           // partitions that stopped with an error
	lastRetry string                // the last error of a partition that retries
	running   bool                  // whether a partition runs or is done
}

type partitionKey struct{ route, partition string }

// SummarizeRuns adds up the runs of all partitions.
func SummarizeRuns(runs []actors.Run, elapsed time.Duration) Summary {
	s := Summary{Seconds: elapsed.Seconds(), Partitions: len(runs), ended: make(map[partitionKey]bool, len(runs))}
	var troubled []lease.PartitionStatus
	for _, r := range runs {
		st, n := r.Status, r.Status.Counters
		s.Records += n.Written
		s.Read += n.Read
		s.Counters = s.Counters.Add(n)
		for _, field := range r.RecentDrops {
			s.dropHint = max(s.dropHint, field.Hint) // any one, but always the same
		}

		for field, n := range r.DroppedFields {
			if s.DroppedFields == nil {
				s.DroppedFields = map[string]int64{}
			}

			s.DroppedFields[field] += n
		}

		s.FilterRemovals += r.FilterRemovals
		s.Bytes += r.Bytes
		s.FenceSeconds += r.FenceWait.Seconds()
		s.RunSeconds += r.RunTime.Seconds()
		s.running = s.running || st.State == lease.StateRunning || st.State == lease.StateDone
		if r.Sleeps > 0 {
			s.Partitions, s.Done = s.Partitions+r.Sleeps-1, s.Done+r.Sleeps
			continue
		}

		s.ended[partitionKey{st.Route, st.Partition}] = st.State == lease.StateDone || st.State == lease.StateQuarantined
		switch {
		case st.State == lease.StateDone:
			s.Done++
		case st.State == lease.StateQuarantined, st.Error != "":
			troubled = append(troubled, st)
		}
	}

	s.addTroubles(troubled)
	if s.Seconds > 0 {
		s.Rate = float64(s.Records) / s.Seconds
	}

	return s
}

// addTroubles notes the errors of partitions that have stopped or retry, in the order of their names.
func (s *Summary) addTroubles(troubled []lease.PartitionStatus) {
	slices.SortFunc(troubled, func(a, b lease.PartitionStatus) int {
		return cmp.Or(cmp.Compare(a.Route, b.Route), cmp.Compare(a.Partition, b.Partition))
	})

	for _, st := range troubled {
		reason := st.Reason()
		trouble := fmt.Sprintf("route %s partition %s: %s", st.Route, st.Partition, reason)
		if st.State != lease.StateQuarantined {
			s.lastRetry = trouble
			continue
		}

		s.Errors = append(s.Errors, trouble)
		s.stopped = append(s.stopped, api.Lease{Route: st.Route, Partition: st.Partition, State: "stopped", Reason: reason})
	}
}

// stopUnlisted counts expected partitions as stopped if they can't start, because their listing has failed.
func (s *Summary) stopUnlisted(expected map[string][]string, failed []lease.RouteStatus) {
	for _, listing := range failed {
		for _, partition := range expected[listing.Route] {
			key := partitionKey{listing.Route, partition}
			if _, hasRun := s.ended[key]; hasRun {
				continue
			}

			s.ended[key] = true
			s.Partitions++
			s.Errors = append(s.Errors, fmt.Sprintf("route %s partition %s: %s", listing.Route, partition, listing.Error))
			s.stopped = append(s.stopped, api.Lease{Route: listing.Route, Partition: partition, State: "stopped", Reason: listing.Error})
		}
	}
}

// isComplete reports whether all partitions have ended. These are the expected ones and
// those of earlier runs, whose files may be gone but not completely read.
func (s Summary) isComplete(expected map[string][]string) bool {
	for route, partitions := range expected {
		for _, p := range partitions {
			if !s.ended[partitionKey{route, p}] {
				return false
			}
		}
	}

	for p, ended := range s.ended {
		if _, known := expected[p.route]; known && !ended {
			return false
		}
	}

	return true
}

// progressLine returns the counts. A run that follows its inputs doesn't expect partitions to end.
func (s Summary) progressLine(follows bool) string {
	line := fmt.Sprintf("%s, %s, %.0f/s", wording.Count(s.Records, "record"), wording.Size(s.Bytes), s.Rate)
	if s.Partitions > 1 && follows {
		line += ", following " + wording.Count(s.Partitions-s.Done, "partition")
	} else if s.Partitions > 1 {
		line += fmt.Sprintf(", %d of %d partitions done", s.Done, s.Partitions)
	}

	return line
}

// firstError returns the first error of a partition that stopped or retries.
func (s Summary) firstError() string {
	switch {
	case len(s.Errors) > 0:
		return s.Errors[0]
	case s.lastRetry != "":
		return "retrying: " + s.lastRetry
	}

	return ""
}

// reportResult prints the summary and returns an error if the run is incomplete.
func (l *LocalRun) reportResult(s Summary, end endReason) error {
	s.Errors = lists.Map(s.Errors, l.localRun().Rewrite)
	err := l.Print(s, func(w io.Writer) {
		if s.Read == 0 && len(s.Errors) > 0 {
			return // the error says enough
		}

		fmt.Fprintf(w, "%s, %s in %.2f s: %.0f records/s\n", wording.Count(s.Records, "record"), wording.Size(s.Bytes), s.Seconds, s.Rate)
		if extra := s.unwrittenCounts(); extra != "" {
			fmt.Fprintf(w, "of %d read: %s\n", s.Read, extra)
		}

		if s.FilterRemovals > 0 {
			fmt.Fprintf(w, "sent as deletes, since they did not match a condition: %s\n", wording.Count(s.FilterRemovals, "change"))
		}

		if len(s.DroppedFields) > 0 {
			fmt.Fprintf(w, "dropped fields without a place in the output: %s\n", cli.SafeText(s.DescribeDropped()))
		}
	})
	if s.dropHint != "" {
		fmt.Fprintln(l.Err, "hint: to keep a dropped field,", s.dropHint)
	}

	if s.Counters.Unmatched > 0 {
		fmt.Fprintf(l.Err, "note: %s matched no case of the switch (add a default)\n", wording.Count(s.Counters.Unmatched, "message"))
	} else if s.Read > 0 && s.Counters.Filtered == s.Read {
		note := "note: no record passed the filter; fields that a record does not have are null"
		if l.Sample != "" {
			note += "\nhint: put text in double quotes; to see the field names, run " + l.Sample
		}

		fmt.Fprintln(l.Err, note)
	}

	if l.continued && end == allEnded && s.Read == 0 && len(s.Errors) == 0 {
		fmt.Fprintln(l.Err, "note: nothing new since the last run; its positions are in", l.Options.DataDir)
	}

	switch {
	case err != nil:
		return err
	case len(s.stopped) > 0:
		s.stopped = l.BriefLeases(s.stopped)
		e := &api.Error{Message: fmt.Sprintf("%d of %d partitions stopped", len(s.stopped), s.Partitions), Code: api.CodeFailed, Details: s.stoppedPartitions()}
		if len(e.Details) == 1 {
			e.Message, e.Details = e.Details[0], nil
		}

		if s.Read > 0 {
			e.Hint = l.Resume
		}

		return e
	case end == neverConnected:
		return &api.Error{Message: fmt.Sprintf("nothing was delivered within %s: %s", l.Options.ConnectTimeout, s.lastRetry), Code: api.CodeUnreachable}
	case end == interrupted && !l.follow:
		msg := "interrupted"
		if s.lastRetry != "" {
			msg += "; " + s.lastRetry
		}

		return &api.Error{Message: msg, Code: api.CodeFailed, Hint: l.Resume}
	}

	return nil
}

// stoppedPartitions lists each error once, with its partitions.
func (s Summary) stoppedPartitions() []string {
	var b bytes.Buffer
	cli.PrintReasons(&b, s.stopped, time.Time{})
	return strings.Split(strings.Trim(b.String(), "\n"), "\n")
}

// DescribeDropped lists the dropped fields, the most frequent first.
func (s Summary) DescribeDropped() string {
	names := slices.SortedFunc(maps.Keys(s.DroppedFields), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.DroppedFields[b], s.DroppedFields[a]), cmp.Compare(a, b))
	})
	for i, name := range names {
		names[i] = fmt.Sprintf("%s (%s)", name, wording.Count(s.DroppedFields[name], "record"))
	}

	return strings.Join(names, ", ")
}

// unwrittenCounts lists the records that were not written, so that the counts add up (invariant 4).
func (s Summary) unwrittenCounts() string {
	returned := "not committed"
	if s.Done == s.Partitions {
		returned = "read again after a failure"
	}

	n := map[string]int64{
		"already covered": s.Counters.Covered, "filtered": s.Counters.Filtered, "deduplicated": s.Counters.Deduplicated,
		"dead-lettered": s.Counters.DeadLettered, "dropped": s.Counters.Dropped, returned: s.Counters.Returned,
	}
	var out []string
	for _, k := range slices.Sorted(maps.Keys(n)) {
		if n[k] > 0 {
			out = append(out, fmt.Sprintf("%d %s", n[k], k))
		}
	}

	return strings.Join(out, ", ")
}
