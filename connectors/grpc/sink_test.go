package grpc_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/letter"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/test/runs"
)

// rowErrors returns the errors of a write by message.
func rowErrors(err error) map[int]error {
	errs := map[int]error{}
	if rows, ok := errors.AsType[*connectors.RowsError](err); ok {
		for _, row := range rows.Rows {
			errs[row.Index] = row.Err
		}
	}

	return errs
}

// scriptedBridge returns the address of a server that takes two messages, and then sends these responses and
// falls silent. In their text form, ID0 and TOPIC0 stand for those of the first message.
func scriptedBridge(t *testing.T, responses ...string) string {
	t.Helper()
	files, _ := descriptors(t)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var names []string
		for n := range 2 {
			m := newMessage(files, "mqbridge.BridgeMessage")
			if err := stream.RecvMsg(m); err != nil {
				return err
			}

			topic := m.Get(m.Descriptor().Fields().ByName("metadata")).Map().Get(protoreflect.ValueOfString("mq_bridge.topic").MapKey())
			names = append(names, fmt.Sprint("ID", n), textOf(m, "id"), fmt.Sprint("TOPIC", n), topic.String())
		}

		for _, text := range responses {
			response := newMessage(files, "mqbridge.PublishResponse")
			if err := errors.Join(prototext.Unmarshal([]byte(strings.NewReplacer(names...).Replace(text)), response), stream.SendMsg(response)); err != nil {
				return err
			}
		}

		<-stream.Context().Done()
		return nil
	}))

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	return listener.Addr().String()
}

// Hazard: a message counts as written after a response that doesn't say so.
func TestOnlyItsAcknowledgementSettlesAMessage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		responses []string
		failed    []int
		says      string
	}{
		{[]string{`ack {id: "ID1"}`, `ack {id: "ID0"}`}, nil, ""},
		{[]string{`ack {}`, `reply {id: "its own"}`}, nil, ""},
		{[]string{`ack {id: "ID0"}`, ``}, []int{1}, "has no acknowledgement"},
		{[]string{`ack {id: "ID0"}`, `error: ""`}, []int{1}, "did not take"},
		{[]string{`ack {id: "ID0"}`, `ack {id: "ID1" status: 7}`}, []int{1}, "did not take"},
		{[]string{`ack {id: "ID0"}`, `ack {id: "ID0"}`}, []int{1}, "doesn't wait for that"},
		{[]string{`reply {id: "its own"}`, `ack {id: "ID0" status: NACK}`}, []int{0, 1}, "doesn't wait for that"},
		{[]string{`ack {id: "ID0"}`}, []int{1}, "no answer within request_timeout_ms"},
		{[]string{`ack {id: "ID0"}`, `error: "TOPIC0 and TOPIC1"`}, []int{1}, "orders.a and orders.b"},
	} {
		keys := `url: %q, topic: "orders.${payload:to}"`
		if len(c.responses) == 1 {
			keys += ", request_timeout_ms: 2000"
		}

		sink := newSink(t, keys, scriptedBridge(t, c.responses...))
		err := runs.NewPartition(t).Writer(sink).Write(within(t), runs.Batch(`{"to":"a"}`, `{"to":"b"}`), 0, 2)

		errs := rowErrors(err)
		if len(errs) != len(c.failed) || (err == nil) != (c.failed == nil) {
			t.Errorf("%q: got %v, want %v to fail", c.responses, err, c.failed)
		}

		for n, err := range errs {
			if !slices.Contains(c.failed, n) || !strings.Contains(err.Error(), c.says) || connectors.Classify(err) == connectors.ClassData {
				t.Errorf("%q: message %d: %v", c.responses, n, err)
			}
		}
	}
}

// Hazard: a message above the limit of the server is sent again forever.
func TestAMessageThatIsTooLargeForTheServerIsRefused(t *testing.T) {
	t.Parallel()
	for _, keys := range []string{", service_name: shop.v1.Shop, method_name: PutItem", ", service_name: shop.v1.Shop, method_name: PutItems", ""} {
		s := newService(t, grpc.MaxRecvMsgSize(1000))
		if keys != "" {
			keys += fmt.Sprintf(", descriptor_set_path: %q", s.set)
		}

		batch := runs.Batch(`{"name":"a"}`, fmt.Sprintf(`{"name":%q}`, longName(1)), `{"name":"b"}`)
		errs := rowErrors(runs.NewPartition(t).Writer(newSink(t, "url: %q%s", s.addr, keys)).Write(within(t), batch, 0, 3))
		if wantError(t, errs[1], connectors.ClassData, "larger than max"); len(errs) != 1 || len(s.rows()) != 2 {
			t.Errorf("%s: the server has %q: %v", keys, s.rows(), errs)
		}
	}
}

func TestCallsForOneKeyKeepTheirOrder(t *testing.T) {
	t.Parallel()
	s, batch := newService(t), runs.Batch(`{"name":"3"}`, `{"name":"2"}`, `{"name":"1"}`)
	for n := range batch.Len() {
		batch.PutKey(n, []byte("key"))
	}

	s.change(func() { s.failsOnce = "3" })
	if err := runs.NewPartition(t).Writer(newSink(t, shop, s.addr, s.set, "PutItem")).Write(within(t), batch, 0, 3); err != nil {
		t.Fatal(err)
	}

	s.wantReceived(t, "3", "2", "1")
}

// Hazard: a bad record waits forever, because no other one shows that the service works.
func TestADoubtfulRecordCanBeRefusedAlone(t *testing.T) {
	t.Parallel()
	s := newService(t)

	for _, c := range []struct {
		keys     string
		isReplay bool
		class    connectors.Class
		says     string
	}{
		{"", false, connectors.ClassConnection, "set bad_record_codes: [NOT_FOUND]"},
		{", bad_record_codes: [NOT_FOUND]", false, connectors.ClassData, "NotFound"},
		{"", true, connectors.ClassData, "NotFound"},
	} {
		partition := runs.NewPartition(t)
		if c.isReplay {
			partition.Claim.Partition = letter.ReplayPartition("replay")
		}

		err := partition.Write(newSink(t, shop+c.keys, s.addr, s.set, "PutItem"), `{"name":"fail 5"}`)
		wantError(t, rowErrors(err)[0], c.class, c.says)

		if got := fault.StatusOf(rowErrors(err)[0]); c.class == connectors.ClassData && got != "5" {
			t.Errorf("the refusal has the status %q", got)
		}
	}
}
