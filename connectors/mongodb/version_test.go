//go:build servers

package mongodb_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/wiremessage"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
)

// startOldServer starts a mock that answers each command with the version of MongoDB 4.minor.
func startOldServer(t *testing.T, minor, wireVersion int) (addr string) {
	t.Helper()
	answer, err := bson.Marshal(bson.M{
		"ok": 1, "ismaster": true, "maxWireVersion": wireVersion, "operationTime": bson.Timestamp{T: 1},
		"version": fmt.Sprintf("4.%d.0", minor), "versionArray": bson.A{4, minor, 0, 0},
	})
	must(t, err)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}

			go answerAll(conn, answer)
		}
	}()

	return listener.Addr().String()
}

func answerAll(conn net.Conn, answer []byte) {
	defer conn.Close()
	for header := make([]byte, 16); ; {
		if _, err := io.ReadFull(conn, header); err != nil {
			return
		}

		size, request := binary.LittleEndian.Uint32(header), int32(binary.LittleEndian.Uint32(header[4:]))
		if _, err := io.CopyN(io.Discard, conn, int64(size)-16); err != nil {
			return
		}

		code, body := wiremessage.OpMsg, make([]byte, 5) // flags and the kind of section
		if wiremessage.OpCode(binary.LittleEndian.Uint32(header[12:])) != code {
			code, body = wiremessage.OpReply, binary.LittleEndian.AppendUint32(make([]byte, 16), 1) // one document
		}

		body = append(body, answer...)
		_, _ = conn.Write(append(wiremessage.AppendHeader(nil, int32(16+len(body)), 0, request, code), body...))
	}
}

func TestAnOldServerLearnsWhichVersionItNeeds(t *testing.T) {
	t.Parallel()
	for addr, want := range map[string]string{
		startOldServer(t, 2, 8): "mqb needs MongoDB 4.4 or later",
		startOldServer(t, 4, 9): "capture_all needs MongoDB 5.0 or later, but the server is 4.4.0",
	} {
		spec := decode(t, fmt.Sprintf(`mongodb: {url: "mongodb://%s/?directConnection=true", database: d}`, addr), `"null": {}`)
		source, err := builtin.Registry().Source(spec, connectors.Env{})
		must(t, err)

		err = source.Check(t.Context())
		if !strings.Contains(fmt.Sprint(err), want) || connectors.Classify(err) != connectors.ClassPermanent {
			t.Errorf("%v, want %q", err, want)
		}

		must(t, source.Close())
	}
}
