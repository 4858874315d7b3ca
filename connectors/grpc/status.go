package grpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/batches"
	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/flow/throttle"
)

// doubtfulCodes are those that a record or the service may cause, with their names in bad_record_codes.
var doubtfulCodes = map[codes.Code]string{
	codes.NotFound: "NOT_FOUND", codes.FailedPrecondition: "FAILED_PRECONDITION", codes.PermissionDenied: "PERMISSION_DENIED",
	codes.Aborted: "ABORTED", codes.Unknown: "UNKNOWN", codes.Internal: "INTERNAL", codes.DataLoss: "DATA_LOSS",
}

// writeError is callError for an output. It tells bad records from trouble of the service, by the rule of
// package batches.
func (w *writer) writeError(ctx context.Context, path string, cause error) error {
	err := w.callError(ctx, path, cause)
	if errors.Is(err, context.Canceled) {
		return err
	}

	answer, isStatus := status.FromError(cause)
	if pause := retryDelay(answer); pause > 0 {
		return connectors.Unavailable(throttle.Mark(err), pause)
	} else if !isStatus || ctx.Err() != nil {
		return connectors.Unavailable(err, 0)
	}

	err = fault.WithStatus(err, strconv.Itoa(int(answer.Code())))
	if name, ok := doubtfulCodes[answer.Code()]; ok {
		if slices.Contains(w.config.BadRecordCodes, name) {
			return batches.HasBadRecord(&connectors.Error{Class: connectors.ClassData, Err: err})
		}

		return batches.Doubtful(fmt.Errorf("%w (if this status always means a bad record, set bad_record_codes: [%s])", err, name))
	}

	switch answer.Code() {
	case codes.InvalidArgument, codes.AlreadyExists, codes.OutOfRange:
		return batches.HasBadRecord(err)
	case codes.ResourceExhausted:
		// A quota has the same code. These are the words of the libraries for Go, C and Java.
		if text := answer.Message(); strings.Contains(text, "larger than") || strings.Contains(text, "exceeds maximum size") {
			return batches.TooLarge(&connectors.Error{Class: connectors.ClassData, Err: err})
		}

		err = throttle.Mark(err)
	}

	return connectors.Unavailable(err, 0)
}

// retryDelay returns the pause that a status asks for in its detail google.rpc.RetryInfo, or 0.
func retryDelay(answer *status.Status) (delay time.Duration) {
	for _, detail := range answer.Proto().GetDetails() {
		if !strings.HasSuffix(detail.GetTypeUrl(), "/google.rpc.RetryInfo") {
			continue
		}

		// Its only field is a Duration: seconds and nanoseconds.
		_ = readFields(detail.GetValue(), func(_ protowire.Number, duration []byte, _ uint64) {
			_ = readFields(duration, func(field protowire.Number, _ []byte, number uint64) {
				units := map[protowire.Number]time.Duration{1: time.Second, 2: time.Nanosecond}
				delay += time.Duration(min(number, uint64(time.Second))) * units[field] // #nosec G115 -- it is limited
			})
		})
	}

	return delay
}
