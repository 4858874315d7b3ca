package builtin_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"syscall"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go"
	"github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/internal/failure/cause"
	"github.com/mqbridge/mqb/lease"
)

// maskedError hides the text of the error that it wraps.
type maskedError struct{ error }

func (maskedError) Error() string   { return "***" }
func (e maskedError) Unwrap() error { return e.error }

func TestErrorsAreDiagnosedByTypeAndCode(t *testing.T) {
	registry, unknown := builtin.Registry(), errors.New("password authentication failed: no such table")
	notNull := &pgconn.PgError{Code: "23502", ColumnName: "quantity"}
	for _, test := range []struct {
		err  error
		want cause.Cause
	}{
		{unknown, cause.Cause{Kind: cause.Failing}},
		{connectors.Permanent(unknown, "do this"), cause.Cause{Kind: cause.Refused, Hint: "do this"}},
		{maskedError{connectors.Permanent(unknown, "s3cret is wrong")}, cause.Cause{Kind: cause.Refused}},
		{&connectors.Error{Class: connectors.ClassData, Err: notNull, Hint: "17 is too large"}, cause.Cause{Kind: cause.BadRecord, Field: "quantity"}},
		{cause.At(cause.Output, cause.At(cause.Input, connectors.ErrGap)), cause.Cause{Kind: cause.Gap, Side: cause.Input}},
		{cause.At(cause.Store, lease.ErrUnavailable), cause.Cause{Kind: cause.Unreachable, Side: cause.Coordinator}},
		{&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, cause.Cause{Kind: cause.Unreachable}},
		{&fs.PathError{Op: "write", Path: "/out", Err: syscall.ENOSPC}, cause.Cause{Kind: cause.Full}},
		{&fs.PathError{Op: "open", Path: "/in", Err: syscall.ENOENT}, cause.Cause{Kind: cause.Missing, Object: "path /in"}},
		{&pgconn.PgError{Code: "42P01", Message: "Relation »orders« existiert nicht"}, cause.Cause{Kind: cause.Missing, Object: "table"}},
		{&mysql.MySQLError{Number: 1045, Message: "Access denied for user 'app'@'host'"}, cause.Cause{Kind: cause.Password, Object: "user app"}},
		{mongo.CommandError{Code: 14031}, cause.Cause{Kind: cause.Full}},
		{kerr.SaslAuthenticationFailed, cause.Cause{Kind: cause.Login}},
		{&clickhouse.ServerError{Code: 60}, cause.Cause{Kind: cause.Missing, Object: "table"}},
		{nats.ErrPermissionViolation, cause.Cause{Kind: cause.Permission}},
		{amqp091.ErrCredentials, cause.Cause{Kind: cause.Login}},
	} {
		if got := registry.Diagnose(fmt.Errorf("route r: %w", test.err)); got != test.want {
			t.Errorf("%v: got %+v, want %+v", test.err, got, test.want)
		}
	}
}
