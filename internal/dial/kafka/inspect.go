package kafka

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/text/wording"
)

// StateServer returns the cluster as the server of a topic that CreateStateTopic creates.
func (c Config) StateServer(state durable.State) durable.Server {
	login := c
	login.ClientID, login.DialTimeout, login.Access, login.cache = "", 0, nil, nil

	return durable.Server{Key: fmt.Sprintf("%#v", login), States: []durable.State{state}, Inspect: c.inspect}
}

func (c Config) inspect(ctx context.Context, states []durable.State) (report durable.Report, err error) {
	client, err := Client(c)
	if err != nil {
		return report, err
	}
	defer client.Close()

	brokers, _ := c.Brokers() // Client has checked them
	report.Address = "kafka://" + strings.Join(brokers, ",")
	cluster, err := newSurvey(ctx, client)
	if err != nil {
		return report, err
	}

	var topics []string
	guarded := map[string][]string{}
	for _, state := range states {
		if data := cluster.findTopics(state.Guards); data != nil && cluster.findTopics(state.Name) != nil {
			guarded[state.Name] = append(guarded[state.Name], data...)
			topics = append(append(topics, state.Name), data...)
		}
	}

	if err := cluster.measure(ctx, client, topics); err != nil {
		return report, err
	}

	for _, name := range slices.Sorted(maps.Keys(guarded)) {
		if weakness, isWeak := cluster.compare(name, guarded[name]); isWeak {
			report.Weaknesses = append(report.Weaknesses, weakness)
		}
	}

	return report, cluster.unread
}

// compare finds out whether a topic of mqb is less durable than one of those that it guards.
func (s *survey) compare(name string, guarded []string) (_ durable.Weakness, isWeak bool) {
	has, example := s.durability[name], ""
	needed := has
	for _, topic := range slices.Sorted(slices.Values(guarded)) {
		demand := s.demand(topic)
		if len(has.settings) == 0 { // unknown, so only the replicas can be compared
			demand.settings = nil
		}

		raised := needed.raisedTo(demand)
		if raised.replicas > needed.replicas || len(needed.changesTo(raised)) > 0 {
			needed, example = raised, topic
		}
	}

	if example == "" {
		return durable.Weakness{}, false
	}

	// The replicas come first. With fewer than min.insync.replicas, older brokers refuse all writes.
	var lacks, commands, assignments []string
	bootstrap := s.bootstrapFlag()
	advice := "with Kafka's tools (add --command-config if the brokers need a login), run"
	if has.replicas < needed.replicas {
		lacks = append(lacks, fmt.Sprintf("%s instead of %d", wording.Count(has.replicas, "replica"), needed.replicas))
		commands = append(commands, "echo '"+s.planReplicas(name, needed.replicas)+"' | kafka-reassign-partitions.sh"+bootstrap+" --reassignment-json-file /dev/stdin --execute --additional")
	}

	changes := has.changesTo(needed)
	for _, setting := range slices.Sorted(maps.Keys(changes)) {
		lacks = append(lacks, fmt.Sprintf("%s %s instead of %s", setting, has.settings[setting], changes[setting]))
		assignments = append(assignments, setting+"="+changes[setting])
	}

	if assignments != nil {
		commands = append(commands, "kafka-configs.sh"+bootstrap+" --alter --topic "+name+" --add-config "+strings.Join(assignments, ","))
	}

	if has.replicas < needed.replicas && len(s.Brokers) < needed.replicas {
		advice, commands = "start the brokers that are down, and get the fix with", []string{"mqbctl doctor"}
	}

	return durable.Weakness{
		Problem: fmt.Sprintf("topic %s is less durable than %s, which it guards: it has %s", name, example, strings.Join(lacks, ", and ")),
		Advice:  advice, Fix: strings.Join(commands, " && "),
	}, true
}

func (s *survey) bootstrapFlag() string {
	if len(s.Brokers) == 0 {
		return " --bootstrap-server HOST:PORT"
	}

	return " --bootstrap-server " + net.JoinHostPort(s.Brokers[0].Host, strconv.Itoa(int(s.Brokers[0].Port)))
}

// planReplicas returns a reassignment that keeps the replicas of a topic, and adds others up to count.
func (s *survey) planReplicas(topic string, count int) string {
	type move struct {
		Topic     string  `json:"topic"`
		Partition int32   `json:"partition"`
		Replicas  []int32 `json:"replicas"`
	}

	var moves []move
	load := map[int32]int{}
	for _, partition := range s.Topics[topic].Partitions.Sorted() {
		replicas := slices.Clone(partition.Replicas)
		for len(replicas) < min(count, len(s.Brokers)) {
			next := s.chooseBroker(replicas, load)
			replicas = append(replicas, next)
			load[next]++
		}

		moves = append(moves, move{topic, partition.Partition, replicas})
	}

	plan, _ := json.Marshal(map[string]any{"version": 1, "partitions": moves})
	return string(plan)
}

// chooseBroker prefers a rack with few of the replicas, and then a broker with a low load.
func (s *survey) chooseBroker(replicas []int32, load map[int32]int) int32 {
	rackOf := func(broker kgo.BrokerMetadata) string { return *cmp.Or(broker.Rack, new("")) }

	var free []kgo.BrokerMetadata
	inRack := map[string]int{}
	for _, broker := range s.Brokers {
		if slices.Contains(replicas, broker.NodeID) {
			inRack[rackOf(broker)]++
		} else {
			free = append(free, broker)
		}
	}

	return slices.MinFunc(free, func(a, b kgo.BrokerMetadata) int {
		return cmp.Or(cmp.Compare(inRack[rackOf(a)], inRack[rackOf(b)]), cmp.Compare(load[a.NodeID], load[b.NodeID]))
	}).NodeID
}
