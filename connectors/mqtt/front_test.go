//go:build servers

package mqtt_test

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/eclipse/paho.golang/packets"
)

// front stands before Mosquitto, and gives the answers of other brokers.
type front struct {
	addr string
	// isVersion3Only makes it close connections of MQTT 5.
	isVersion3Only atomic.Bool

	mu    sync.Mutex
	judge func(publish []byte) verdict
}

// verdict answers the message with a packet id. With nil, the broker gets it.
type verdict func(client net.Conn, id []byte)

func ignore(net.Conn, []byte) {}

func refuseWith(code byte) verdict { return answerWith(packets.PUBACK, code) }

func answerWith(packetType, code byte) verdict {
	return func(client net.Conn, id []byte) { _, _ = client.Write([]byte{packetType << 4, 3, id[0], id[1], code}) }
}

func disconnectWith(code byte) verdict {
	return func(client net.Conn, _ []byte) {
		_, _ = client.Write([]byte{packets.DISCONNECT << 4, 1, code})
		_, _ = io.Copy(io.Discard, client)
	}
}

func hangUp(client net.Conn, _ []byte) { _ = client.Close() }

func newFront(t *testing.T, broker string) *front {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { _ = listener.Close() })
	f := &front{addr: listener.Addr().String()}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go f.serve(client, broker)
		}
	}()

	return f
}

func (f *front) judgeBy(judge func(publish []byte) verdict) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.judge = judge
}

// answer gives a verdict on so many messages that contain a text. -1 means all.
func (f *front) answer(text string, times int, v verdict) {
	f.judgeBy(func(publish []byte) verdict {
		if times == 0 || !bytes.Contains(publish, []byte(text)) {
			return nil
		}

		times--
		return v
	})
}

func (f *front) verdictOn(publish []byte) verdict {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.judge == nil {
		return nil
	}

	return f.judge(publish)
}

func (f *front) serve(client net.Conn, broker string) {
	defer client.Close()
	server, err := net.Dial("tcp", broker)
	if err != nil {
		return
	}

	defer server.Close()
	go func() {
		_, _ = io.Copy(client, server)
		_ = client.Close()
	}()

	for requests := bufio.NewReader(client); ; {
		header, body, err := readPacket(requests)
		if err != nil || header>>4 == packets.CONNECT && body[6] == 5 && f.isVersion3Only.Load() {
			return
		}

		if header>>4 == packets.PUBLISH {
			if answer := f.verdictOn(body); answer != nil {
				answer(client, body[2+binary.BigEndian.Uint16(body):])
				continue
			}
		}

		_, _ = server.Write(append(binary.AppendUvarint([]byte{header}, uint64(len(body))), body...))
	}
}

func readPacket(from *bufio.Reader) (header byte, body []byte, err error) {
	if header, err = from.ReadByte(); err != nil {
		return 0, nil, err
	}

	size, err := binary.ReadUvarint(from)
	if err != nil {
		return 0, nil, err
	}

	body = make([]byte, size)
	_, err = io.ReadFull(from, body)
	return header, body, err
}
