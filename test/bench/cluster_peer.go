package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/system/mirror/company"
)

var (
	clusterTasks = flag.Int("mm2-tasks", 2, "tasks.max of MirrorMaker in kafka-cluster")
	clusterHeap  = flag.String("mm2-heap", "1g", "heap limit of MirrorMaker in kafka-cluster; the default is that of its own script")
	clusterOnce  = flag.Bool("mm2-exactly-once", false, "let MirrorMaker use transactions in kafka-cluster")
)

const (
	mirrorMakerGroups = "billing-mm2-"
	// mirrorMakerInterval is the time between two of its commits, checkpoints and translations. Its default is a minute.
	mirrorMakerInterval = 5 * time.Second
)

// clusterProperties are for a dedicated MirrorMaker. Its session outlasts the turns of the other programs.
// It gets the batches of mirrorProperties, and sends no heartbeats.
const clusterProperties = `clusters=source,target
source.bootstrap.servers=%[1]s
target.bootstrap.servers=%[2]s
source->target.enabled=true
source->target.topics=shop[.].*
source->target.groups=%[3]s.*
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
tasks.max=%[4]d
source.consumer.isolation.level=read_committed
source.consumer.max.poll.records=5000
target.producer.batch.size=524288
target.producer.linger.ms=50
target.session.timeout.ms=1200000
target.plugin.discovery=service_load
emit.heartbeats.enabled=false
sync.topic.acls.enabled=false
sync.group.offsets.enabled=true
sync.group.offsets.interval.seconds=%[5]d
emit.checkpoints.interval.seconds=%[5]d
target.offset.flush.interval.ms=%[5]d000
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
offset.storage.partitions=1
status.storage.replication.factor=1
status.storage.partitions=1
config.storage.replication.factor=1
`

const exactlyOnceProperties = `target.exactly.once.source.support=enabled
dedicated.mode.enable.internal.rest=true
listeners=http://127.0.0.1:%d
`

func (b *clusterBench) startMirrorMaker(ctx context.Context, connect *kafkaConnect) (*clusterMirror, error) {
	// It looks for new groups only every ten minutes.
	starts := b.company.Offsets(nil)
	for place := range starts {
		starts[place] = 0
	}

	for _, name := range b.groupNames(mirrorMakerGroups) {
		if err := b.commit(ctx, name, starts); err != nil {
			return nil, err
		}
	}

	text := fmt.Sprintf(clusterProperties, b.source.Addr, b.target.Addr, mirrorMakerGroups, *clusterTasks, mirrorMakerInterval/time.Second)
	if b.codec != "" {
		text += "target.producer.compression.type=" + b.codec + "\n"
	}

	guarantee := "at-least-once"
	if *clusterOnce {
		text, guarantee = text+fmt.Sprintf(exactlyOnceProperties, harness.FreePort(b.servers)), "exactly-once"
	}

	properties, err := b.work.writeSpec("mirror-maker", text)
	if err != nil {
		return nil, err
	}

	process := harness.Start(b.servers, harness.Spec{
		Path: "java", StopSignal: syscall.SIGKILL,
		Args: []string{"-Xmx" + *clusterHeap, "-XX:+UseParallelGC", "-cp", filepath.Join(connect.lib, "*"), "org.apache.kafka.connect.mirror.MirrorMaker", properties},
	})

	return &clusterMirror{
		title: fmt.Sprintf("MirrorMaker %s, %s, tasks.max=%d", connectVersion, guarantee, *clusterTasks), pid: process.Pid(), log: process.Log,
		copy: company.Cluster{Broker: b.target.Addr}, groups: mirrorMakerGroups, handOver: b.awaitTranslation,
	}, nil
}

// awaitTranslation waits until MirrorMaker has moved the offsets of all groups, and then left them alone for three intervals.
func (b *clusterBench) awaitTranslation(ctx context.Context, groups []string) error {
	admin := b.target.Admin(b.servers)
	var last int64
	var changed time.Time

	return fleet.Eventually(ctx, stallTimeout, func() error {
		sleepContext(ctx, time.Second)
		var total int64
		for _, name := range groups {
			offsets, err := admin.FetchOffsets(ctx, name)
			before := total
			offsets.Each(func(offset kadm.OffsetResponse) { total += offset.At })
			if err != nil || total-before <= int64(b.company.Partitions()) {
				return errors.Join(err, fmt.Errorf("the group %s hasn't moved", name))
			}
		}

		if total != last {
			last, changed = total, time.Now()
		}

		if time.Since(changed) < 3*mirrorMakerInterval {
			return errors.New("the groups still move")
		}

		return nil
	})
}
