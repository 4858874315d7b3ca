package harness

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/Azure/go-amqp"
)

// ArtemisServer is an Apache Artemis broker that speaks AMQP 1.0. Queues and topics must be created.
type ArtemisServer struct{ *Server }

const artemisConfig = `<configuration xmlns="urn:activemq"><core xmlns="urn:activemq:core">
<max-disk-usage>-1</max-disk-usage> <!-- by default, a disk that is nine tenths full stops it -->
<security-enabled>%t</security-enabled>
<journal-type>NIO</journal-type>
<journal-pool-files>10</journal-pool-files>
<acceptors><acceptor name="amqp">tcp://%s?protocols=AMQP</acceptor></acceptors>
<address-settings><address-setting match="#">
<auto-create-queues>false</auto-create-queues>
<auto-create-addresses>false</auto-create-addresses>
<max-delivery-attempts>-1</max-delivery-attempts>
<address-full-policy>FAIL</address-full-policy>
</address-setting></address-settings>
</core></configuration>
`

var artemisKind = ServerKind{
	Name: "artemis",
	Install: func(t testing.TB) string {
		return JavaClasspath(t, "artemis", "2.57.0")
	},
	Prepare: func(_ string, s *Server) error { return secureArtemis(s, false) },
	Command: func(program string, s *Server) Spec {
		return Spec{Path: "java", Args: []string{
			"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", program, "org.apache.activemq.artemis.core.server.embedded.Main", s.Dir,
		}}
	},
}

func secureArtemis(s *Server, secure bool) error {
	file := filepath.Join(s.Dir, "etc", "broker.xml")
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}

	return os.WriteFile(file, fmt.Appendf(nil, artemisConfig, secure, s.Addr), 0o600)
}

// Artemis returns the broker that the tests of this binary share. Use StartArtemis to kill or freeze one.
func Artemis(t testing.TB) *ArtemisServer { return &ArtemisServer{artemisKind.Shared(t)} }

// StartArtemis starts a broker that ends with the test.
func StartArtemis(t testing.TB) *ArtemisServer { return &ArtemisServer{artemisKind.Start(t)} }

// Secure makes the broker refuse every user, or accept everybody again. It restarts the broker.
func (s *ArtemisServer) Secure(t testing.TB, secure bool) {
	t.Helper()
	if err := secureArtemis(s.Server, secure); err != nil {
		t.Fatalf("harness: %v", err)
	}

	s.Process().Kill()
	s.Restart(t)
}

// Session returns a session that ends with the test.
func (s *ArtemisServer) Session(t testing.TB) *amqp.Session {
	t.Helper()
	conn, err := amqp.Dial(t.Context(), "amqp://"+s.Addr, &amqp.ConnOptions{SASLType: amqp.SASLTypeAnonymous()})
	if err != nil {
		t.Fatalf("harness: connect to artemis: %v", err)
	}

	t.Cleanup(func() { _ = conn.Close() })
	session, err := conn.NewSession(t.Context(), nil)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	return session
}

// Manage calls an operation of the broker, such as createQueue.
func (s *ArtemisServer) Manage(t testing.TB, operation string, arguments ...any) {
	t.Helper()
	body, err := json.Marshal(arguments)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	s.ask(t, string(body), map[string]any{"_AMQ_ResourceName": "broker", "_AMQ_OperationName": operation})
}

// Count returns how many messages a queue has, including those that were delivered but not acknowledged.
func (s *ArtemisServer) Count(t testing.TB, queue string) (count int) {
	t.Helper()
	answer := s.ask(t, "[]", map[string]any{"_AMQ_ResourceName": "queue." + queue, "_AMQ_Attribute": "messageCount"})
	if _, err := fmt.Sscanf(answer, "[%d]", &count); err != nil {
		t.Fatalf("harness: %s: %v", answer, err)
	}

	return count
}

func (s *ArtemisServer) ask(t testing.TB, body string, properties map[string]any) string {
	t.Helper()
	session := s.Session(t)
	answers, err := session.NewReceiver(t.Context(), "", &amqp.ReceiverOptions{DynamicAddress: true})
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	requests, err := session.NewSender(t.Context(), "activemq.management", nil)
	if err != nil {
		t.Fatalf("harness: %v", err)
	}

	address := answers.Address()
	request := &amqp.Message{Value: body, Properties: &amqp.MessageProperties{ReplyTo: &address}, ApplicationProperties: properties}
	if err := requests.Send(t.Context(), request, nil); err != nil {
		t.Fatalf("harness: %v: %v", properties, err)
	}

	answer, err := answers.Receive(t.Context(), nil)
	if err != nil || answer.ApplicationProperties["_AMQ_OperationSucceeded"] != true {
		t.Fatalf("harness: %v: %v, %v", properties, err, answer)
	}

	return fmt.Sprint(answer.Value)
}
