// Package metrics serves the Prometheus metrics of a node. partitions.go has the metrics of its partitions, and node.go
// all others. They are read at each scrape, and the errors in their labels are redacted.
package metrics

import (
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/actors/pipeline"
	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/lease"
)

// Metrics of partitions.
var (
	partitionLabels = []string{"route", "partition"}

	descRecords = prometheus.NewDesc("mqb_records_total",
		"Records by result, since this node took the partition. result=read is the sum of all others and of the records in flight.",
		append(partitionLabels, "result"), nil)
	descState = prometheus.NewDesc("mqb_partition_state",
		"1 for the state that the partition is in on this node.",
		append(partitionLabels, "state"), nil)
	descEpoch = prometheus.NewDesc("mqb_partition_epoch",
		"Epoch under which this node holds the partition.", partitionLabels, nil)
	descLag = prometheus.NewDesc("mqb_lag",
		"Distance from the committed position to the end of the input, in records or, for files, in bytes. It also grows while a partition does not run. Absent while unknown.",
		partitionLabels, nil)
	descLagSeconds = prometheus.NewDesc("mqb_lag_seconds",
		"Age of the oldest record that waits in the input. It is an estimate for tables and most change streams. Absent while unknown.",
		partitionLabels, nil)
	descProblem = prometheus.NewDesc("mqb_partition_problem",
		"1 while the partition does not run because of an error; reason is its cause, without values of records.",
		append(partitionLabels, "state", "reason"), nil)
	descBytes = prometheus.NewDesc("mqb_bytes_total",
		"Payload bytes written, since this node took the partition.", partitionLabels, nil)
	descCommits = prometheus.NewDesc("mqb_commits_total",
		"Positions committed, since this node took the partition.", partitionLabels, nil)
	descLegRecords = prometheus.NewDesc("mqb_leg_records_total",
		"Records of one output of a route that has several, by result.", append(partitionLabels, "leg", "result"), nil)
	descUnmatched = prometheus.NewDesc("mqb_unmatched_total",
		"Messages that no case of a switch took.", partitionLabels, nil)
	descFenceWait = prometheus.NewDesc("mqb_fence_wait_seconds_total",
		"Time that the writer waited for claims and commits. Divided by mqb_run_seconds_total, it is the cost of fencing.",
		partitionLabels, nil)
	descMessages = prometheus.NewDesc("mqb_endpoint_messages_total",
		"Messages passed to or from an endpoint with the metrics middleware, by side and result.",
		append(partitionLabels, "side", "result"), nil)
	descErrors = prometheus.NewDesc("mqb_endpoint_errors_total",
		"Failed calls to an endpoint with the metrics middleware.",
		append(partitionLabels, "side"), nil)
	descCalls = prometheus.NewDesc("mqb_endpoint_call_seconds",
		"Duration of calls to an endpoint with the metrics middleware. A read includes the wait for data.",
		append(partitionLabels, "side"), nil)
	descDroppedFields = prometheus.NewDesc("mqb_dropped_fields_total",
		"Fields dropped from records because the output has no place for them, by name, since this node took the partition.",
		append(partitionLabels, "field"), nil)
	descRoundedValues = prometheus.NewDesc("mqb_rounded_values_total",
		"Values whose negligible digits an output without on_inexact rounded, by column, since this node took the partition.",
		append(partitionLabels, "column"), nil)
	descFilterRemovals = prometheus.NewDesc("mqb_filter_removals_total",
		"Deletes that filters and switches made of changes that didn't match, since this node took the partition.", partitionLabels, nil)
	descRunTime = prometheus.NewDesc("mqb_run_seconds_total",
		"Time that the partition ran on this node.", partitionLabels, nil)
)

type partitionKey struct{ route, partition string }

// collector reads the counters of the partitions at each scrape. So it keeps no metrics of
// partitions that have left the node. Its statuses must be redacted.
type collector struct {
	runs func() []actors.Run
	idle func() []lease.PartitionStatus
}

func (c collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		descRecords, descLegRecords, descUnmatched, descState, descEpoch, descLag, descLagSeconds, descProblem, descBytes, descCommits, descFenceWait, descRunTime,
		descMessages, descErrors, descCalls, descDroppedFields, descRoundedValues, descFilterRemovals,
	} {
		ch <- d
	}
}

func counter(desc *prometheus.Desc, value float64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(desc, prometheus.CounterValue, value, labels...)
}

func gauge(desc *prometheus.Desc, value float64, labels ...string) prometheus.Metric {
	return prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
}

// collectRecords sends the counters of a partition or a leg, by result.
func collectRecords(ch chan<- prometheus.Metric, desc *prometheus.Desc, n lease.Counters, labels ...string) {
	for _, v := range []struct {
		result string
		n      int64
	}{
		{"read", n.Read},
		{"written", n.Written},
		{"covered", n.Covered},
		{"filtered", n.Filtered},
		{"deduplicated", n.Deduplicated},
		{"dead_lettered", n.DeadLettered},
		{"dropped", n.Dropped},
		{"returned", n.Returned},
	} {
		ch <- counter(desc, float64(v.n), append(slices.Clip(labels), v.result)...)
	}
}

func (c collector) Collect(ch chan<- prometheus.Metric) {
	held := map[partitionKey]bool{}
	for _, r := range c.runs() {
		p, n := r.Status, r.Status.Counters
		held[partitionKey{p.Route, p.Partition}] = true
		collectRecords(ch, descRecords, n, p.Route, p.Partition)
		if len(p.Legs) > 0 {
			ch <- counter(descUnmatched, float64(n.Unmatched), p.Route, p.Partition)
		}

		for _, leg := range p.Legs {
			collectRecords(ch, descLegRecords, leg.Counters, p.Route, p.Partition, leg.Name)
		}

		if isSum := r.Sleeps > 0 && p.Partition == ""; !isSum {
			ch <- gauge(descState, 1, p.Route, p.Partition, string(p.State))
			ch <- gauge(descEpoch, float64(p.Epoch), p.Route, p.Partition)
		}

		ch <- counter(descBytes, float64(r.Bytes), p.Route, p.Partition)
		ch <- counter(descCommits, float64(r.Commits), p.Route, p.Partition)
		ch <- counter(descFenceWait, r.FenceWait.Seconds(), p.Route, p.Partition)
		ch <- counter(descRunTime, r.RunTime.Seconds(), p.Route, p.Partition)

		for field, n := range r.DroppedFields {
			ch <- counter(descDroppedFields, float64(n), p.Route, p.Partition, field)
		}

		for column, n := range r.RoundedValues {
			ch <- counter(descRoundedValues, float64(n), p.Route, p.Partition, column)
		}

		if r.FilterRemovals > 0 {
			ch <- counter(descFilterRemovals, float64(r.FilterRemovals), p.Route, p.Partition)
		}

		collectCalls(ch, p.Route, p.Partition, "input", r.Input)
		collectCalls(ch, p.Route, p.Partition, "output", r.Output)
		collectLag(ch, p)
		collectProblem(ch, p)
	}

	for _, p := range c.idle() {
		if held[partitionKey{p.Route, p.Partition}] {
			continue // this node has taken it since, and a metric must be unique
		}

		ch <- gauge(descState, 1, p.Route, p.Partition, string(p.State))
		collectLag(ch, p)
		collectProblem(ch, p)
	}
}

func collectProblem(ch chan<- prometheus.Metric, p lease.PartitionStatus) {
	if p.Error != "" {
		ch <- gauge(descProblem, 1, p.Route, p.Partition, string(p.State), strings.ToValidUTF8(p.Error, "?"))
	}
}

func collectLag(ch chan<- prometheus.Metric, p lease.PartitionStatus) {
	if p.Lag >= 0 {
		ch <- gauge(descLag, float64(p.Lag), p.Route, p.Partition)
	}

	if s := view.LagSeconds(p); s >= 0 {
		ch <- gauge(descLagSeconds, float64(s), p.Route, p.Partition)
	}
}

// collectCalls writes the call metrics of one side of a partition, if it has any.
func collectCalls(ch chan<- prometheus.Metric, route, partition, side string, c *pipeline.CallCounts) {
	if c == nil {
		return
	}

	ch <- counter(descMessages, float64(c.Messages), route, partition, side, "ok")
	ch <- counter(descMessages, float64(c.Failed), route, partition, side, "failed")
	ch <- counter(descErrors, float64(c.Errors), route, partition, side)
	ch <- prometheus.MustNewConstHistogram(descCalls, c.Calls, c.Took.Seconds(), c.Within, route, partition, side)
}

// Handler serves the metrics of this node's partitions and of the process. runs lists the
// partitions that run here, and idle the partitions whose lag this node only measures. Both are
// called at each scrape and must not block. Monitor adds the metrics of the cluster.
func Handler(runs func() []actors.Run, idle func() []lease.PartitionStatus) http.Handler {
	return serveMetrics(collector{
		runs: func() []actors.Run { return redact.Runs(runs()) },
		idle: func() []lease.PartitionStatus { return redact.Statuses(idle()) },
	})
}

func serveMetrics(own prometheus.Collector) http.Handler {
	reg := prometheus.NewRegistry()
	reg.MustRegister(
		own,
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	return promhttp.HandlerFor(reg, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}
