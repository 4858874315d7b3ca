//go:build servers

package mqtt_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/mqtt"
	"github.com/mqbridge/mqb/connectors/sinktest"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
	"github.com/mqbridge/mqb/test/runs"
)

// blocked is longer than a round trip on a busy machine.
const blocked = 200 * time.Millisecond

func payload(i int) string { return fmt.Sprintf(`{"n":%d,"filler":"%s"}`, i, strings.Repeat("x", 500)) }

func TestSource(t *testing.T) {
	t.Parallel()
	broker := harness.Mosquitto(t)
	for _, version := range []string{"v5", "v3"} {
		t.Run(version, func(t *testing.T) {
			sourcetest.Run(t, sourcetest.Harness{
				Blocked: blocked,
				New: func(t *testing.T) *sourcetest.Subject {
					topic := newTopic()
					open := func(t *testing.T) connectors.Source {
						return newSource(t, "url: %q, topic: %s, client_id: session-%s, protocol: %s, max_inflight: 10000", broker.URL(), topic, topic, version)
					}
					_ = runs.NewPartition(t).Open(open(t)).Close() // From now on, the broker keeps messages.
					publisher := broker.Client(t, "", topic)
					return &sourcetest.Subject{
						Spec: &route.Spec{Name: "sourcetest", Enabled: true, MaxRecordBytes: 1000, OnError: route.OnErrorStop},
						Open: open,
						Append: func(t *testing.T, from, n int) {
							for i := from; i < from+n; i++ {
								publisher.Send(t, texts(payload(i))...)
							}
						},
						Payload:    func(i int) []byte { return []byte(payload(i)) },
						AppendBad:  func(t *testing.T) { publisher.Send(t, texts(strings.Repeat("x", 2000))...) },
						Redelivers: true,
					}
				},
			})
		})
	}
}

func TestSinkWhileTheBrokerIsInTrouble(t *testing.T) {
	t.Parallel()
	harness.Mosquitto(t) // installs it
	rules := filepath.Join(t.TempDir(), "rules")
	allow := func(t *testing.T, access string) {
		if err := os.WriteFile(rules, []byte("topic "+access+" #\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	allow(t, "readwrite")
	broker := harness.StartMosquitto(t, "allow_anonymous true", "acl_file "+rules)
	setAccess := func(t *testing.T, access string) {
		allow(t, access)
		broker.Process().Signal(syscall.SIGHUP)
		publisher := broker.Client(t, "", "")
		harness.Eventually(t, 10*time.Second, func() error {
			if _, err := publisher.Publish(t.Context(), &paho.Publish{Topic: "probe", QoS: 1}); (err == nil) != (access == "readwrite") {
				return errors.New("the broker still has the old rules")
			}

			return nil
		})
	}

	sinktest.Run(t, sinktest.Harness{Blocked: blocked, New: func(t *testing.T) *sinktest.Subject {
		topic, front := newTopic(), newFront(t, broker.Addr)
		reader := broker.Client(t, "reader-"+topic, topic)
		answerAll := func(answer verdict) func(*testing.T) func() {
			return func(*testing.T) func() {
				front.judgeBy(func([]byte) verdict { return answer })
				return func() { front.judgeBy(nil) }
			}
		}

		var rows [][]byte
		var writer connectors.Writer
		return &sinktest.Subject{
			Open: func(t *testing.T) connectors.Sink {
				return mqtt.WatchWriters(newSink(t, "url: %q, topic: %s", front.addr, topic), func(opened connectors.Writer) { writer = opened })
			},
			Rows: func(t *testing.T) [][]byte {
				for _, m := range reader.Take(t) {
					rows = append(rows, m.Payload)
				}

				return rows
			},
			Troubles: []sinktest.Trouble{
				{Name: "rights revoked", Begin: func(t *testing.T) func() {
					setAccess(t, "read")
					return func() { setAccess(t, "readwrite") }
				}},
				{Name: "quota exceeded", Begin: answerAll(refuseWith(packets.PubackQuotaExceeded))},
				{Name: "unspecified error", Begin: answerAll(refuseWith(packets.PubackUnspecifiedError))},
				{Name: "unknown code", Begin: answerAll(refuseWith(0x11))},
				{Name: "server moved", Begin: answerAll(disconnectWith(packets.DisconnectServerMoved))},
			},
			Silence: func(t *testing.T) func() {
				mqtt.SetAnswerTimeout(writer, blocked)
				return answerAll(ignore)(t)
			},
			FailOnce: func(_ *testing.T, payload []byte) {
				front.answer(string(payload), 1, refuseWith(packets.PubackQuotaExceeded))
			},
			HidesKey: true, // The topic is the key.
		}
	}})
}

func TestSink(t *testing.T) {
	t.Parallel()
	broker := harness.Mosquitto(t)
	for _, keys := range []string{"qos: 1", "qos: 2", "qos: 1, protocol: v3", "qos: 2, protocol: v3"} {
		t.Run(keys, func(t *testing.T) {
			sinktest.Run(t, sinktest.Harness{
				Blocked: blocked,
				New: func(t *testing.T) *sinktest.Subject {
					topic, proxy := newTopic(), harness.NewProxy(t, broker.Addr)
					reader := broker.Client(t, "reader-"+topic, topic)
					var rows [][]byte
					return &sinktest.Subject{
						Open: func(t *testing.T) connectors.Sink {
							return newSink(t, "url: %q, topic: %s, %s", "mqtt://"+proxy.Addr, topic, keys)
						},
						Rows: func(t *testing.T) [][]byte {
							for _, m := range reader.Take(t) {
								rows = append(rows, m.Payload)
							}

							return rows
						},
						Block: func(*testing.T) func() {
							proxy.Still(harness.Requests)
							return proxy.Heal
						},
					}
				},
			})
		})
	}
}
