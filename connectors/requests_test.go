package connectors

import (
	"errors"
	"testing"

	"github.com/mqbridge/mqb/internal/failure/panics"
	"github.com/mqbridge/mqb/message"
)

func TestAPanicOfARequestReachesTheRunAndBlamesNoRecord(t *testing.T) {
	err := panics.Guard(func() error {
		return SendRequests(0, 4, 2, nil, func(int, *message.Batch) error { panic("a bug of the client") })
	})()
	if Classify(err) != ClassBug || errors.As(err, new(*RowsError)) {
		t.Errorf("got %v", err)
	}
}
