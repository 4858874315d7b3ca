package route

import "time"

// routeKeys are the keys of a route except input and output. The reasons for their
// defaults:
//
//   - batch_size 1024: with records of a few hundred bytes a batch fills about
//     the quarter MiB that one read of a file or a Kafka fetch brings; larger
//     ones only add memory, smaller ones cost a channel hop each few records.
//   - checkpoint_interval 1s: what may be read again after a crash, against a
//     write to the store per partition and interval.
//   - roll 64MiB, 1,000,000 records, 10s: parts large enough for an object store
//     to list well, and small enough to be spooled and uploaded in seconds.
//   - max_record_bytes 16MiB: the largest record that brokers are commonly set to.
//   - give_up_after 30s: ten times the default lease TTL; a system that cannot be
//     reached from here for so long may be reachable from another node.
//   - reconnect_interval_ms 5000: the cap of the back-off. It keeps the load of
//     retries off a system that is coming back, and finds it soon enough.
type routeKeys struct {
	Description        string         `yaml:"description" doc:"A free-form description."`
	Enabled            bool           `yaml:"enabled" default:"true" doc:"Set to false to stop the route and keep its definition and position."`
	Concurrency        int            `yaml:"concurrency" default:"1" min:"1" max:"1000000" doc:"Workers for the steps of each partition. Without this key, steps that only compute get [more workers under load](../routes.md#workers). Messages keep their order. Routes with a delay, a limiter or a stateful step use one worker."`
	Partitions         int            `yaml:"partitions" default:"1" min:"1" max:"1000" doc:"Number of consumers of a queue, spread over the nodes. Other inputs refuse the key, or warn that it has no effect."`
	BatchSize          int            `yaml:"batch_size" default:"1024" min:"1" max:"1000000" doc:"Maximum number of messages in a batch."`
	ExitOnEmpty        bool           `yaml:"exit_on_empty" default:"false" doc:"Finish the route when its input ends, instead of waiting for more."`
	Schedule           *scheduleKeys  `yaml:"schedule" scalar:"true" doc:"Read the input to its end at these times, and rest in between. A cron expression alone is short for {cron: …}."`
	RequiredDelivery   Guarantee      `yaml:"required_delivery" enum:"at-most-once|at-least-once|effectively-once|exactly-once" doc:"Refuse to start the route if its delivery guarantee is weaker than this."`
	FaithfulCopy       bool           `yaml:"faithful_copy" default:"false" doc:"Between brokers, or to and from a backup in files or a bucket, keep all that a message has, such as its time, its properties and the types of its headers, and add nothing. What the output has no place for is counted."`
	FilterMode         FilterMode     `yaml:"filter_mode" enum:"mirror|select" doc:"What filters and switches do to an output that applies changes by key. mirror: delete the rows that stop matching. select: only skip the changes that don't match. Without the key, they mirror with a warning, unless another route writes there too."`
	DeliveryMode       string         `yaml:"delivery_mode" enum:"direct_hold|shared_outbox" doc:"When the input is settled. direct_hold, the default: once the output has confirmed a message. shared_outbox: once the message is in a SQL table, from which a second route sends it."`
	Outbox             OutboxSettings `yaml:"outbox" doc:"The table of delivery_mode: shared_outbox."`
	CheckpointStore    string         `yaml:"checkpoint_store" names:"url" doc:"URL of the store for positions; see below. The default is the output if it is transactional, else the coordinator. You can also set this key on the input."`
	Commit             CommitMode     `yaml:"commit" default:"auto" enum:"auto|transactional|separate" doc:"Where the position is stored. transactional: in the output, in the same transaction as the records. separate: in checkpoint_store, after the records. auto: transactional if the output supports it."`
	CheckpointInterval time.Duration  `yaml:"checkpoint_interval" alias:"checkpoint_interval_ms" default:"1s" min:"10ms" max:"1h" doc:"How often the position is committed if it is stored separately."`
	SharedStorage      bool           `yaml:"shared_storage" default:"false" doc:"Set to true if all nodes mount the local paths of this route. Any node can then run any partition."`
	Placement          placementKeys  `yaml:"placement" doc:"The nodes that may run the partitions of this route. The default is all nodes. A change moves partitions to nodes that match."`
	ExistingParts      string         `yaml:"existing_parts" default:"fail" enum:"fail|skip" doc:"If another route wrote files with the same prefix. fail: refuse to start. skip: keep these files and skip the records in them, if the input has the same partitions."`
	Roll               rollKeys       `yaml:"roll" doc:"When to finish a file and start the next one. The first limit that is reached applies."`
	OnError            OnError        `yaml:"on_error" enum:"stop|drop|dlq" doc:"What to do with a record that cannot be processed. stop: stop the partition at the record. drop: skip and count it. dlq: send it to the dlq of the output. The default is dlq if the output has one, else stop."`
	MaxRecordBytes     Bytes          `yaml:"max_record_bytes" default:"16MiB" min:"1" max:"1GiB" doc:"Maximum size of a record. on_error applies to larger ones."`
	AllowFaults        bool           `yaml:"allow_fault_injection" default:"false" doc:"Allow random_panic to fail on purpose. Only for tests."`
	ReconnectInterval  time.Duration  `yaml:"reconnect_interval_ms" alias:"reconnect_interval" default:"5000" min:"1ms" max:"1h" doc:"Maximum pause between attempts to connect."`
	GiveUpAfter        time.Duration  `yaml:"give_up_after" alias:"give_up_after_ms" default:"30s" min:"1s" max:"24h" doc:"How long a node tries to connect before another node may take over the partition."`
}

type placementKeys struct {
	Labels  map[string]string `yaml:"labels" doc:"Labels that a node must have, for example {zone: eu}. Nodes get them with mqbd --label."`
	Exclude []string          `yaml:"exclude" doc:"Names of nodes that must not run this route."`
}

type rollKeys struct {
	Bytes   Bytes         `yaml:"bytes" default:"64MiB" min:"1KiB" max:"5GiB" doc:"Size before compression."`
	Records int64         `yaml:"records" default:"1000000" min:"1" doc:"Number of records."`
	Age     time.Duration `yaml:"age" alias:"age_ms" default:"10s" min:"10ms" max:"24h" doc:"Time since the first record."`
}

// tuningRouteKeys tune parts of mq-bridge that mqb doesn't have. Other values than these
// defaults cause a warning.
var tuningRouteKeys = []string{"commit_concurrency_limit=4096", "empty_batch_delay_ms=10", "startup_timeout_ms=5000"}

// applicationKeys configure the process of mq-bridge. They only cause a warning, so
// files of mq-bridge work unchanged.
var applicationKeys = []string{
	"config_security", "consumers", "default_tab", "envVars", "env_vars", "extract_secrets", "history", "log_level", "logger",
	"metrics_addr", "plugins", "presets", "publishers", "ui_addr",
}

// unbuiltEndpoints are the endpoints of mq-bridge that mqb lacks. A program may add its own under such a name.
var unbuiltEndpoints = []string{"custom", "dir_spool", "pulsar", "sled"}

func (k *routeKeys) toSpec() *Spec {
	return &Spec{
		Description: k.Description, Enabled: k.Enabled,
		Concurrency: k.Concurrency, Partitions: k.Partitions, BatchSize: k.BatchSize, ExitOnEmpty: k.ExitOnEmpty,
		RequiredDelivery: k.RequiredDelivery, FaithfulCopy: k.FaithfulCopy, FilterMode: k.FilterMode,
		CheckpointStore: k.CheckpointStore, Commit: k.Commit, CheckpointInterval: k.CheckpointInterval,
		SharedStorage: k.SharedStorage, Placement: Placement(k.Placement), ExistingParts: k.ExistingParts,
		Roll:    Roll{Bytes: int64(k.Roll.Bytes), Records: k.Roll.Records, Age: k.Roll.Age},
		OnError: k.OnError, MaxRecordBytes: int64(k.MaxRecordBytes),
		ReconnectInterval: k.ReconnectInterval, GiveUpAfter: k.GiveUpAfter, AllowFaultInjection: k.AllowFaults,
	}
}
