package access_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/mqbridge/mqb/internal/security/access"
)

var knownNames = map[string][][4]byte{
	"inside.test.": {{10, 0, 0, 1}}, "both.test.": {{10, 0, 0, 1}, {192, 0, 2, 1}}, "link.test.": {{169, 254, 0, 1}},
}

// answerQuery is a name server for one query, in memory.
func answerQuery(conn net.Conn) {
	defer conn.Close()

	var size uint16
	_ = binary.Read(conn, binary.BigEndian, &size)
	packet, _ := io.ReadAll(io.LimitReader(conn, int64(size)))

	var answer dnsmessage.Message
	if answer.Unpack(packet) != nil {
		return
	}

	question := answer.Questions[0]
	answer.Response, answer.Authoritative = true, true
	for _, ip := range knownNames[question.Name.String()] {
		if question.Type == dnsmessage.TypeA {
			header := dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class}
			answer.Answers = append(answer.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: ip}})
		}
	}

	packet, _ = answer.Pack()
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(packet))), packet...))
}

func TestDestinationsBehindAProxy(t *testing.T) {
	t.Parallel()
	resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go answerQuery(far)
		return near, nil
	}}

	limited := []string{"10.0.0.0/8", "*.named.test"}
	for _, c := range []struct {
		egress     []string
		host, want string
	}{
		{nil, "unknown.test", "allowed"},
		{nil, "both.test", "allowed"},
		{nil, "link.test", "denied"},
		{nil, "0xa9fe0001", "denied"},
		{nil, "169.254.1", "denied"},
		{limited, "only.named.test", "allowed"},
		{limited, "inside.test", "allowed"},
		{limited, "10.1.2.3", "allowed"},
		{limited, "both.test", "denied"},
		{limited, "192.0.2.1", "denied"},
		{limited, "unknown.test", "retried"},
	} {
		rules, err := access.New(access.Options{Egress: c.egress})
		if err != nil {
			t.Fatal(err)
		}

		got := "allowed"
		if err = rules.CheckProxied(t.Context(), resolver, c.host+":443"); access.IsDenied(err) {
			got = "denied"
		} else if err != nil {
			got = "retried"
		}

		if got != c.want {
			t.Errorf("%s with %v is %s, want %s (%v)", c.host, c.egress, got, c.want, err)
		}
	}
}
