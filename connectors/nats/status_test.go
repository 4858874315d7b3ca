package nats

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/mqbridge/mqb/internal/failure/fault"
)

func TestARefusalHasTheCodeOfTheService(t *testing.T) {
	if got := fault.StatusOf(serviceError(nats.Header{micro.ErrorCodeHeader: {"404"}})); got != "404" {
		t.Errorf("got %q", got)
	}
}
