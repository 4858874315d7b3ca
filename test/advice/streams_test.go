//go:build servers

package advice

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/rabbitmq/amqp091-go"

	"github.com/mqbridge/mqb/internal/failure/remedy"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// natsStream is the stream "s" of a server of its own, with a route r to a table.
type natsStream struct {
	*lab
	server *harness.NATSServer
	out    table
	sent   []int
}

func startNATSRoute(t *testing.T) *natsStream {
	s := &natsStream{lab: newCluster(t), server: harness.StartNATS(t)}
	s.out = s.newTable()
	s.create()
	s.apply(fmt.Sprintf("input: {nats: {url: %q, stream: s, subject: s}}", s.server.URL()), s.out.output())
	s.out.await(s.send(100))
	s.pauseFully()
	return s
}

func (s *natsStream) jetStream() jetstream.JetStream {
	client, err := jetstream.New(s.server.Client(s.t))
	fleettest.Must(s.t, err)
	return client
}

func (s *natsStream) create() jetstream.Stream {
	stream, err := s.jetStream().CreateOrUpdateStream(s.t.Context(), jetstream.StreamConfig{Name: "s", Subjects: []string{"s"}})
	fleettest.Must(s.t, err)
	return stream
}

func (s *natsStream) send(count int) (last int) {
	client := s.jetStream()
	for _, last = range numbers(len(s.sent), len(s.sent)+count-1) {
		_, err := client.Publish(s.t.Context(), "s", fmt.Appendf(nil, `{"id":%d}`, last))
		fleettest.Must(s.t, err)
		s.sent = append(s.sent, last)
	}

	return last
}

func (s *natsStream) resume() string {
	s.must("mqbctl resume r")
	return s.awaitAdvice("mqbctl checkpoint")
}

func (s *natsStream) cost() tally {
	got := s.out.await(s.send(1))
	return compare(s.sent, got)
}

func TestNATSMessagesExpired(t *testing.T) {
	t.Parallel()
	s := startNATSRoute(t)
	s.send(20)
	fleettest.Must(t, s.create().Purge(t.Context(), jetstream.WithPurgeSequence(111)))

	advised := take(t, remedy.RecordsExpired, s.resume())
	s.follow(advised)
	advised.check(t, s.cost(), tally{lost: 10})
}

func TestNATSStreamCreatedAgain(t *testing.T) {
	t.Parallel()
	s := startNATSRoute(t)
	s.send(3)
	fleettest.Must(t, s.jetStream().DeleteStream(t.Context(), "s"))
	s.create()
	s.send(20)

	advised := take(t, remedy.InputReplaced, s.resume())
	s.follow(advised)
	advised.check(t, s.cost(), tally{lost: 3})
}

func TestNATSStreamRestored(t *testing.T) {
	t.Parallel()
	// restore lets the route read 10 more messages, which the server then loses. It gets 4 new ones after the time that it returns.
	restore := func(s *natsStream) time.Time {
		swapDisk := func(line string) {
			s.server.Process().Stop()
			s.must(fmt.Sprintf(line, s.server.Dir+"/data"))
			s.server.Restart(s.t)
		}

		swapDisk("cp -a %q saved")
		s.must("mqbctl resume r")
		s.out.await(s.send(10))
		s.pauseFully()
		swapDisk("rm -r %q && cp -a saved %[1]q")

		restored := time.Now()
		s.send(4)
		return restored
	}

	t.Run("from the start", func(t *testing.T) {
		t.Parallel()
		s := startNATSRoute(t)
		restore(s)
		advised := take(t, remedy.LogRewound, s.resume()).between(t, "", "; if you know")
		s.follow(advised)

		if cost, stated := s.cost(), statedCost(advised.text); cost != (tally{twice: 100}) || stated != (tally{twice: 104}) {
			t.Errorf("the remedy has cost %+v, and states at most %+v", cost, stated)
		}
	})

	t.Run("from a time", func(t *testing.T) {
		t.Parallel()
		s := startNATSRoute(t)
		restored := restore(s).UTC().Format(time.RFC3339Nano)
		advised := take(t, remedy.LogRewound, s.resume()).between(t, "if you know", "")
		s.must(strings.Replace(advised.commands[0], "TIME", restored, 1) + " --yes")
		advised.check(t, s.cost(), tally{})
	})
}

// rabbitStream has one message in each segment.
type rabbitStream struct {
	*lab
	channel *amqp091.Channel
	url     string
	name    string
	out     table
	sent    []int
}

func newRabbitStream(t *testing.T, maxBytes int) *rabbitStream {
	server := harness.RabbitMQ(t)
	s := &rabbitStream{lab: newCluster(t), channel: server.Channel(t), url: server.URL(), name: "advice" + strconv.Itoa(harness.FreePort(t))}
	s.out = s.newTable()
	_, err := s.channel.QueueDeclare(s.name, true, false, false, false,
		amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 10_000, "x-max-length-bytes": maxBytes})
	fleettest.Must(t, err)
	fleettest.Must(t, s.channel.Confirm(false))
	return s
}

func (s *rabbitStream) input(isStream bool) string {
	return fmt.Sprintf("input: {amqp: {url: %q, queue: %s, stream: %t}}", s.url, s.name, isStream)
}

func (s *rabbitStream) send(count int) (last int) {
	for _, last = range numbers(len(s.sent), len(s.sent)+count-1) {
		confirmed, err := s.channel.PublishWithDeferredConfirm("", s.name, false, false,
			amqp091.Publishing{Body: fmt.Appendf(nil, `{"id":%d}`, last), Headers: amqp091.Table{"padding": strings.Repeat("x", 10_000)}})
		fleettest.Must(s.t, err)
		confirmed.Wait()
		s.sent = append(s.sent, last)
	}

	return last
}

func TestRabbitMQStreamWasReadAsAQueue(t *testing.T) {
	t.Parallel()
	s := newRabbitStream(t, 10_000_000)
	s.apply(s.input(false), s.out.output())
	s.out.await(s.send(10))
	s.writeRoute(s.input(true), s.out.output())
	s.must("mqbctl apply routes.yaml --position keep")

	advised := take(t, remedy.QueueWasStream, s.awaitAdvice("mqbctl checkpoint"))
	s.follow(advised)
	got := s.out.await(s.send(1))
	advised.check(t, compare(s.sent, got), tally{})
}

//tier:soak false
func TestRabbitMQMessagesExpired(t *testing.T) {
	t.Parallel()
	for _, isStream := range []bool{true, false} {
		t.Run(strconv.FormatBool(isStream), func(t *testing.T) {
			t.Parallel()
			s := newRabbitStream(t, 58_000)
			s.apply(s.input(isStream), s.out.output())
			s.out.await(s.send(2))
			s.pauseFully()

			// Retention runs in the background, and must have ended before the route counts.
			s.send(20)
			harness.Eventually(t, patience, func() error {
				kept := s.must(fmt.Sprintf("mqbctl copy '%s?queue=%s&stream=true' - --no-resume --drain", s.url, s.name))
				if count := strings.Count(kept, `{"id"`); count > 5 {
					return fmt.Errorf("the stream still has %d messages", count)
				}

				return nil
			})
			s.must("mqbctl resume r")

			advised := take(t, remedy.RecordsExpired, s.awaitAdvice("mqbctl checkpoint"))
			s.must(advised.commands[0] + " --yes")
			cost := compare(s.sent, s.out.await(len(s.sent)-1))
			if stated := statedCost(advised.text); cost.twice != 0 || cost.lost == 0 || cost.lost > stated.lost {
				t.Errorf("the remedy has cost %+v, and states at most %+v", cost, stated)
			}
		})
	}
}
