//go:build servers

package redisstreams_test

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/sourcetest"
	"github.com/mqbridge/mqb/route"
	"github.com/mqbridge/mqb/test/harness"
)

func TestSourceWithoutGroup(t *testing.T) {
	t.Parallel()
	server := harness.Redis(t)
	client := server.Client(t)
	sourcetest.Run(t, sourcetest.Harness{Records: 60, New: func(*testing.T) *sourcetest.Subject {
		stream := newStream()
		return &sourcetest.Subject{
			Spec: &route.Spec{Name: "sourcetest", MaxRecordBytes: 1000, OnError: route.OnErrorStop},
			Open: func(t *testing.T) connectors.Source {
				return newSource(t, "url: %q, stream: %s, no_group: true", server.URL(), stream)
			},
			Append: func(t *testing.T, from, n int) {
				var payloads []string
				for i := range n {
					payloads = append(payloads, string(payload(from+i)))
				}

				add(t, client, stream, payloads...)
			},
			Payload:   payload,
			Resumes:   true,
			AppendBad: func(t *testing.T) { add(t, client, stream, strings.Repeat("x", 2000)) },
		}
	}})
}
