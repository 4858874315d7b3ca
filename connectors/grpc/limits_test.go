package grpc_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/message"
	"github.com/mqbridge/mqb/test/harness"
)

// smallFrame is a BridgeMessage with the payload "a".
var smallFrame = []byte{0, 0, 0, 0, 3, 10, 1, 'a'}

// startCall makes a call by hand. It sends data at once, and accepts window bytes of the answer.
func startCall(t *testing.T, address, path string, window uint32, data []byte) *http2.Framer {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))

	var headers bytes.Buffer
	encoder := hpack.NewEncoder(&headers)
	for _, field := range [][2]string{{":method", "POST"}, {":scheme", "http"}, {":authority", address}, {":path", path}, {"content-type", "application/grpc"}, {"te", "trailers"}} {
		_ = encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
	}

	_, _ = io.WriteString(conn, http2.ClientPreface)
	framer := http2.NewFramer(conn, conn)
	framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_ = framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: window})
	_ = framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: headers.Bytes(), EndHeaders: true})
	_ = framer.WriteData(1, false, data)
	return framer
}

// misbehave makes a call that a client of gRPC wouldn't make, and returns how the server ends it.
func misbehave(t *testing.T, address, path string, window uint32, data []byte) string {
	t.Helper()
	framer := startCall(t, address, path, window, data)
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			return err.Error()
		}

		switch frame := frame.(type) {
		case *http2.RSTStreamFrame:
			return "reset"
		case *http2.MetaHeadersFrame:
			for _, field := range frame.Fields {
				if field.Name == "grpc-status" {
					return "status " + field.Value
				}
			}
		}
	}
}

// Hazard: clients that don't accept their answers, or never complete a large message, keep the memory of
// all others.
//
//tier:all
func TestClientsThatStopInTheMiddleAreCutOff(t *testing.T) {
	t.Parallel()
	address := fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	startRoute(t, 1, fmt.Sprintf("input: {grpc: {url: %q, server_mode: true, request_timeout_ms: 2000}}\noutput: {response: {}}\n", address))
	unfinished := binary.BigEndian.AppendUint32([]byte{0}, 100_000)
	if got := misbehave(t, address, "/mqbridge.Bridge/Publish", 1<<16, smallFrame); got != "status 0" {
		t.Errorf("a good client got %s", got)
	}

	for _, path := range []string{"/mqbridge.Bridge/Publish", "/mqbridge.Bridge/PublishBatch"} {
		if got := misbehave(t, address, path, 0, smallFrame); got != "reset" {
			t.Errorf("%s: a client that accepts no answer got %s", path, got)
		}

		if got := misbehave(t, address, path, 1<<16, append(unfinished, "beginning"...)); got != "status 4" {
			t.Errorf("%s: a client with half of a message got %s, want DEADLINE_EXCEEDED", path, got)
		}
	}
}

// Hazard: messages that are still arriving take more than --memory.
func TestAMessageCountsAgainstTheBudgetWhileItArrives(t *testing.T) {
	t.Parallel()
	address := fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	spec := decode(t, fmt.Sprintf("grpc: {url: %q, server_mode: true}", address), `"null": {}`)
	source, err := builtin.Registry().Source(spec, connectors.Env{Node: "n1", Budget: message.NewBudget(8 << 10)})
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()

	reader, err := source.Open(within(t), newClaim())
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	unfinished := append(binary.BigEndian.AppendUint32([]byte{0}, 100_000), make([]byte, 16_000)...)
	for _, path := range []string{"/mqbridge.Bridge/Publish", "/mqbridge.Bridge/PublishBatch"} {
		if got := misbehave(t, address, path, 1<<16, unfinished); got != "status 14" {
			t.Fatalf("%s: got %s, want UNAVAILABLE", path, got)
		}
	}
}

// Hazard: the library panics if the key of a map entry repeats with another wire type.
func TestADamagedMapIsRefused(t *testing.T) {
	t.Parallel()
	address := fmt.Sprint("127.0.0.1:", harness.FreePort(t))
	_, set := descriptors(t)
	startRoute(t, 1, fmt.Sprintf("input: {grpc: {url: %q, server_mode: true, descriptor_set_path: %q, service_name: mqbridge.Bridge, method_name: Publish}}\noutput: {response: {}}\n", address, set))
	if got := misbehave(t, address, "/mqbridge.Bridge/Publish", 1<<16, []byte("\x00\x00\x00\x00\x07\x1a\x05\x0a\x01k\x08\x01")); got != "status 3" {
		t.Errorf("got %s, want INVALID_ARGUMENT", got)
	}
}
