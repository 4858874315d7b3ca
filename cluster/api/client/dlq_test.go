package client

import (
	"testing"

	"github.com/mqbridge/mqb/cluster/api"
)

func TestTheClientWaitsForAReplayAsLongAsTheNode(t *testing.T) {
	t.Parallel()
	c, err := New("127.0.0.1:1", Access{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if replay := c.DLQ("r").client.http.Timeout; replay <= api.DLQTimeout || c.http.Timeout >= api.DLQTimeout {
		t.Errorf("a replay may take %v, and other calls %v", replay, c.http.Timeout)
	}
}
