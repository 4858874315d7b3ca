package metrics

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mqbridge/mqb/actors"
	member "github.com/mqbridge/mqb/cluster"
	"github.com/mqbridge/mqb/cluster/api/internal/redact"
	"github.com/mqbridge/mqb/cluster/api/internal/view"
	"github.com/mqbridge/mqb/cluster/api/internal/wire"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/lease/etcd"
)

// Metrics of a node, of its coordinator, and of whole routes.
var (
	descNodeInfo = prometheus.NewDesc("mqb_node_info",
		"Always 1; the labels describe this node.", []string{"node", "mqb_cluster", "version"}, nil)
	descReady = prometheus.NewDesc("mqb_node_ready",
		"1 if this node takes part in the cluster or its runs continue in an outage, as /readyz says.", nil, nil)
	descNodes = prometheus.NewDesc("mqb_nodes",
		"Nodes with a lease, by state. Absent without the coordinator.", []string{"state"}, nil)
	descLeaseLeft = prometheus.NewDesc("mqb_lease_remaining_seconds",
		"How long this node may write without another keepalive. At 0, its partitions are suspended, except those that continue in an outage.", nil, nil)
	descOutage = prometheus.NewDesc("mqb_outage_seconds",
		"How long this node has been unable to prove its lease; 0 while it can.", nil, nil)
	descOutageLeft = prometheus.NewDesc("mqb_outage_remaining_seconds",
		"How long fenced runs and listeners may still continue without the coordinator; 0 unless they do.", nil, nil)
	descLeaseTTL = prometheus.NewDesc("mqb_lease_ttl_seconds",
		"TTL of this node's lease.", nil, nil)
	descLeaseGrants = prometheus.NewDesc("mqb_lease_grants_total",
		"Leases that this process has held. Each one after the first replaces one that was lost.", nil, nil)
	descPanics = prometheus.NewDesc("mqb_panics_total",
		"Panics from which this node has recovered. place is node, route or partition for an actor, run, or background.", []string{"place"}, nil)
	descLeader = prometheus.NewDesc("mqb_scheduler_leader",
		"1 if this node is the scheduler and can prove its lease.", nil, nil)
	descTerm = prometheus.NewDesc("mqb_scheduler_term",
		"Term of the scheduler, which rises with each election. Absent while this node knows of none.", nil, nil)
	descCPUCapacity = prometheus.NewDesc("mqb_node_cpu_capacity",
		"CPUs that this node may use, within the limit of its container.", nil, nil)
	descCPUUsed = prometheus.NewDesc("mqb_node_cpu_used",
		"CPUs that this node has recently used.", nil, nil)
	descNodesWanted = prometheus.NewDesc("mqb_nodes_wanted",
		"Nodes that the work of the cluster could use, each with a load of up to 70%. Only the scheduler has it.", nil, nil)
	descCoordinatorUp = prometheus.NewDesc("mqb_coordinator_up",
		"1 if the coordinator has answered a read at this scrape.", nil, nil)
	descCoordinatorRead = prometheus.NewDesc("mqb_coordinator_read_seconds",
		"Duration of that read. Absent if it failed.", nil, nil)
	descEtcdSize = prometheus.NewDesc("mqb_etcd_size_bytes",
		"Size of the database of an etcd member, which counts against its quota.", []string{"endpoint"}, nil)
	descEtcdQuota = prometheus.NewDesc("mqb_etcd_quota_bytes",
		"Quota of an etcd member. Before etcd 3.6, the default is assumed.", []string{"endpoint"}, nil)
	descEtcdAlarm = prometheus.NewDesc("mqb_etcd_alarm",
		"1 while etcd has this alarm.", []string{"alarm"}, nil)
	descRouteProblem = prometheus.NewDesc("mqb_route_problem",
		"1 while this node cannot read a route or list its partitions; reason is the cause, without values of records.", []string{"route", "reason"}, nil)
	descLagAge = prometheus.NewDesc("mqb_lag_age_seconds",
		"Time since this node last measured the lag of a route. If it grows, mqb_lag and mqb_lag_seconds are stale.", []string{"route"}, nil)
	descPartialTables = prometheus.NewDesc("mqb_sync_partial_tables",
		"Tables of a sync whose changes can't all be followed, such as those without a key. mqbctl doctor prints the fix.", []string{"route"}, nil)
	descRetained = prometheus.NewDesc("mqb_retained_log_bytes",
		"WAL that PostgreSQL keeps for the slot of a route, also while the route is paused or failing.", []string{"route"}, nil)
)

// Monitor has the sources of all metrics of a node. Its functions are called at each scrape and must not block.
type Monitor struct {
	// Runs lists the partitions that run here, and Idle the partitions whose lag this node only measures.
	Runs   func() []actors.Run
	Idle   func() []lease.PartitionStatus
	Inputs func() []actors.InputStatus
	Health func() member.Health
	// Panics may be nil.
	Panics func() actors.Panics

	Coordinator lease.Coordinator
	Keys        lease.Keys
	// Etcd is nil with another coordinator.
	Etcd view.Etcd
}

// Handler serves the metrics. A scrape waits up to two seconds for the coordinator.
func (m Monitor) Handler() http.Handler { return serveMetrics(&nodeCollector{Monitor: m}) }

// nodeCollector collects the metrics of a node and of its partitions.
type nodeCollector struct {
	Monitor

	mu   sync.Mutex
	last coordinatorSample
}

// coordinatorSample is what the coordinator has answered to one scrape.
type coordinatorSample struct {
	taken    time.Time
	isUp     bool
	read     time.Duration
	storages []etcd.Storage
}

// sampleMaxAge bounds the load on the coordinator, since anybody may be allowed to scrape.
const sampleMaxAge = time.Second

// Describe sends nothing, which makes the collector unchecked.
func (*nodeCollector) Describe(chan<- *prometheus.Desc) {}

func (c *nodeCollector) Collect(ch chan<- prometheus.Metric) {
	sample := c.sampleCoordinator()
	health := c.Health()
	sample.collect(ch)
	collectHealth(ch, health, sample.isUp)
	c.collectRoutes(ch, health)
	if c.Panics != nil {
		for place, count := range c.Panics().Counts {
			ch <- counter(descPanics, float64(count), place)
		}
	}

	collector{
		runs: func() []actors.Run { return explainSuspension(redact.Runs(c.Runs()), health, sample.isUp) },
		idle: func() []lease.PartitionStatus { return withUnplaced(redact.Statuses(c.Idle()), health.Unplaced) },
	}.Collect(ch)
}

func (c *nodeCollector) sampleCoordinator() coordinatorSample {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.last.taken) < sampleMaxAge {
		return c.last
	}

	ctx, cancel := context.WithTimeout(context.Background(), wire.PeerTimeout)
	defer cancel()

	began := time.Now()
	sample := coordinatorSample{isUp: view.ProbeCoordinator(ctx, c.Coordinator, c.Keys, wire.PeerTimeout) == nil}
	sample.read = time.Since(began)
	if c.Etcd != nil {
		sample.storages = c.Etcd.Storages(ctx)
	}

	sample.taken = time.Now()
	c.last = sample
	return sample
}

func (s coordinatorSample) collect(ch chan<- prometheus.Metric) {
	ch <- boolGauge(descCoordinatorUp, s.isUp)
	if s.isUp {
		ch <- gauge(descCoordinatorRead, s.read.Seconds())
	}

	var alarms []string
	seen := map[string]bool{} // a URL may name an endpoint twice
	for _, storage := range s.storages {
		if storage.Err != nil || seen[storage.Endpoint] {
			continue
		}

		seen[storage.Endpoint], alarms = true, append(alarms, storage.Alarms...)
		ch <- gauge(descEtcdSize, float64(storage.Size), storage.Endpoint)
		ch <- gauge(descEtcdQuota, float64(view.QuotaOf(storage)), storage.Endpoint)
	}

	if len(seen) > 0 {
		for _, alarm := range []string{"NOSPACE", "CORRUPT"} {
			ch <- boolGauge(descEtcdAlarm, slices.Contains(alarms, alarm), alarm)
		}
	}
}

func boolGauge(desc *prometheus.Desc, isTrue bool, labels ...string) prometheus.Metric {
	if isTrue {
		return gauge(desc, 1, labels...)
	}

	return gauge(desc, 0, labels...)
}

func collectHealth(ch chan<- prometheus.Metric, health member.Health, hasCoordinator bool) {
	ch <- gauge(descNodeInfo, 1, health.Node, health.Cluster, health.Version)
	ch <- boolGauge(descReady, health.Ready == nil)
	ch <- gauge(descLeaseLeft, health.Lease.Left.Seconds())
	ch <- gauge(descOutage, health.Outage.For.Seconds())
	ch <- gauge(descOutageLeft, view.TimeLeft(health.Outage).Seconds())
	ch <- gauge(descLeaseTTL, health.Lease.TTL.Seconds())
	ch <- counter(descLeaseGrants, float64(health.Leases))
	ch <- boolGauge(descLeader, health.Leader.Node == health.Node && health.Lease.Left > 0)
	if health.Leader.Node != "" {
		ch <- gauge(descTerm, float64(health.Leader.Term))
	}

	if health.Load.Capacity > 0 {
		ch <- gauge(descCPUCapacity, health.Load.Capacity)
		ch <- gauge(descCPUUsed, health.Load.Used())
	}

	if health.NodesWanted > 0 && health.Lease.Left > 0 {
		ch <- gauge(descNodesWanted, float64(health.NodesWanted))
	}

	if hasCoordinator {
		ch <- gauge(descNodes, float64(health.ActiveNodes), string(wire.NodeActive))
		ch <- gauge(descNodes, float64(health.DrainingNodes), string(wire.NodeDraining))
	}
}

func (c *nodeCollector) collectRoutes(ch chan<- prometheus.Metric, health member.Health) {
	reported := map[string]bool{}
	for _, status := range health.Routes {
		if !reported[status.Route] {
			reported[status.Route] = true
			ch <- gauge(descRouteProblem, 1, status.Route, new(redact.Route).Problem(status).Error)
		}
	}

	collectSchedules(ch, health.Schedules)

	for _, input := range c.Inputs() {
		ch <- gauge(descLagAge, time.Since(input.Measured).Seconds(), input.Route)
		collectAudits(ch, input)
		if input.PartialTables != nil {
			ch <- gauge(descPartialTables, float64(*input.PartialTables), input.Route)
		}

		if input.RetainedLog >= 0 {
			ch <- gauge(descRetained, float64(input.RetainedLog), input.Route)
		}
	}
}

// explainSuspension gives a reason to the partitions that wait for the node's lease.
func explainSuspension(runs []actors.Run, health member.Health, hasCoordinator bool) []actors.Run {
	if health.Lease.Left > 0 {
		return runs
	}

	reason := "the node cannot prove its lease"
	if !hasCoordinator {
		reason += ": the coordinator does not answer"
	}

	for i := range runs {
		status := &runs[i].Status
		if continues := health.Outage.Continues && status.State == lease.StateRunning; !continues && status.State != lease.StateDone {
			status.Error = cmp.Or(status.Error, reason)
		}
	}

	return runs
}

// withUnplaced adds the partitions that no node may run, with the reason as their error.
func withUnplaced(idle, unplaced []lease.PartitionStatus) []lease.PartitionStatus {
	index := make(map[partitionKey]int, len(idle))
	for i, status := range idle {
		index[partitionKey{status.Route, status.Partition}] = i
	}

	for _, status := range unplaced {
		if i, ok := index[partitionKey{status.Route, status.Partition}]; ok {
			idle[i].Error = status.Error
		} else {
			idle = append(idle, status)
		}
	}

	return idle
}

var (
	descTableRows = prometheus.NewDesc("mqb_sync_table_rows",
		"Rows that a table of a sync had in the source at its last audit.", []string{"route", "table"}, nil)
	descTableEqual = prometheus.NewDesc("mqb_sync_table_equal_timestamp_seconds",
		"When an audit last found a table equal to the source, or 0 if none has since its copy or repair.", []string{"route", "table"}, nil)
	descTableDiffers = prometheus.NewDesc("mqb_sync_table_differs",
		"1 if an audit has found that a table differs from the source. mqbctl verify lists the rows.", []string{"route", "table"}, nil)
)

// collectAudits exports the tables of a sync with verify_every.
func collectAudits(ch chan<- prometheus.Metric, input actors.InputStatus) {
	if input.Sync == nil {
		return
	}

	isExported := map[string]bool{} // names with dots can be alike, which would fail the whole scrape
	for _, table := range input.Sync.Tables {
		if table.Audit == nil || isExported[table.Name] {
			continue
		}

		isExported[table.Name] = true
		differs := 0.0
		if table.Audit.Difference != "" {
			differs = 1
		}

		ch <- gauge(descTableDiffers, differs, input.Route, table.Name)
		ch <- gauge(descTableEqual, float64(max(0, table.Audit.EqualAt.Unix())), input.Route, table.Name)
		if table.Audit.Rows >= 0 {
			ch <- gauge(descTableRows, float64(table.Audit.Rows), input.Route, table.Name)
		}
	}
}

var (
	descNextRun = prometheus.NewDesc("mqb_schedule_next_timestamp_seconds",
		"When the next run of a scheduled route is due. It is in the past while the previous run holds it up.", []string{"route"}, nil)
	descCompleteRun = prometheus.NewDesc("mqb_schedule_complete_timestamp_seconds",
		"When the last complete run of a scheduled route ended.", []string{"route"}, nil)
)

func collectSchedules(ch chan<- prometheus.Metric, schedules map[string]lease.Runs) {
	for name, runs := range schedules {
		if !runs.Next.IsZero() {
			ch <- gauge(descNextRun, float64(runs.Next.Unix()), name)
		}

		if !runs.Succeeded.IsZero() {
			ch <- gauge(descCompleteRun, float64(runs.Succeeded.Unix()), name)
		}
	}
}
