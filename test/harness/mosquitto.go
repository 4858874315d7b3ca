package harness

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/eclipse/paho.golang/paho"
)

// MosquittoServer is an MQTT broker. It keeps sessions and messages when it is stopped, but loses them
// when it is killed.
type MosquittoServer struct{ *Server }

func mosquittoKind(config []string) *ServerKind {
	return &ServerKind{
		Name: "mosquitto",
		Install: func(t testing.TB) string {
			Install(t, "mosquitto")
			return "/usr/sbin/mosquitto"
		},
		Command: func(program string, s *Server) Spec {
			lines := append([]string{
				"user root", fmt.Sprintf("listener %d 127.0.0.1", s.Port), "persistence true", "persistence_location " + s.Dir + "/", "max_queued_messages 0",
			}, config...)
			file := filepath.Join(s.Dir, "mosquitto.conf")
			if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
				panic(err)
			}

			return Spec{Path: program, Args: []string{"-c", file}}
		},
	}
}

const anonymous = "allow_anonymous true"

var sharedMosquitto = mosquittoKind([]string{anonymous, "max_inflight_messages 0"})

// Mosquitto returns the broker that the tests of this binary share. It sends any number of messages
// without an acknowledgement. Use StartMosquitto to kill or freeze one.
func Mosquitto(t testing.TB) *MosquittoServer { return &MosquittoServer{sharedMosquitto.Shared(t)} }

// StartMosquitto starts a broker that ends with the test. Without lines for its configuration, it
// accepts everybody.
func StartMosquitto(t testing.TB, config ...string) *MosquittoServer {
	if config == nil {
		config = []string{anonymous}
	}

	return &MosquittoServer{mosquittoKind(config).Start(t)}
}

// URL returns mqtt://host:port.
func (s *MosquittoServer) URL() string { return "mqtt://" + s.Addr }

// MQTTClient publishes to a topic, and may read it.
type MQTTClient struct {
	*paho.Client
	topic   string
	arrived chan *paho.Publish
}

// Client returns a client that ends with the test. With a name, it reads everything that is published
// to the topic from now on, or since the last client of this name.
func (s *MosquittoServer) Client(t testing.TB, name, topic string) *MQTTClient {
	t.Helper()
	conn, err := net.Dial("tcp", s.Addr)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	c := &MQTTClient{topic: topic, arrived: make(chan *paho.Publish, 1<<16)}
	c.Client = paho.NewClient(paho.ClientConfig{Conn: packets.NewThreadSafeConn(conn), OnPublishReceived: []func(paho.PublishReceived) (bool, error){
		func(m paho.PublishReceived) (bool, error) {
			c.arrived <- m.Packet
			return true, nil
		},
	}})
	expiry := uint32(3600)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err = c.Connect(ctx, &paho.Connect{ClientID: name, KeepAlive: 30, CleanStart: name == "", Properties: &paho.ConnectProperties{SessionExpiryInterval: &expiry}})
	if err == nil && name != "" {
		_, err = c.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: topic, QoS: 1}}})
	}

	if err != nil {
		t.Fatalf("harness: connect to mosquitto: %v", err)
	}

	t.Cleanup(func() { _ = c.Disconnect(&paho.Disconnect{}) })
	return c
}

// Send publishes messages, and returns when the broker has them.
func (c *MQTTClient) Send(t testing.TB, messages ...*paho.Publish) {
	t.Helper()
	for _, m := range messages {
		m.Topic, m.QoS = c.topic, max(m.QoS, 1)
		if _, err := c.Publish(t.Context(), m); err != nil {
			t.Fatalf("harness: publish: %v", err)
		}
	}
}

// Rest returns what has arrived since the last call of Take, after the broker has stopped.
func (c *MQTTClient) Rest() (out []*paho.Publish) {
	<-c.Done()
	close(c.arrived)
	for m := range c.arrived {
		out = append(out, m)
	}

	return out
}

// Take returns what has arrived since the last call, and everything that the broker has for the topic
// now.
func (c *MQTTClient) Take(t testing.TB) (out []*paho.Publish) {
	t.Helper()
	const marker = "harness: everything before this has arrived"
	c.Send(t, &paho.Publish{Payload: []byte(marker)})
	limit := time.After(20 * time.Second)
	for {
		select {
		case m := <-c.arrived:
			if string(m.Payload) == marker {
				return out
			}

			out = append(out, m)
		case <-limit:
			t.Fatal("harness: the broker does not deliver")
		}
	}
}
