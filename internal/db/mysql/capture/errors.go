package capture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	dial "github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/failure/fault"
)

// Reporter gives errors their class, and the words of one reader.
type Reporter struct {
	// Prefix begins each error.
	Prefix string
	// GapHint says what to do about lost changes, and RivalHint about another reader with the same server id.
	GapHint, RivalHint string

	provider dial.Provider // set by Connect
}

// Describe adds the operation to an error.
func (r Reporter) Describe(operation string, err error) error {
	return fmt.Errorf("%s: %s: %w", r.Prefix, operation, err)
}

// Gap says what to do about lost changes.
func (r Reporter) Gap(err error) error { return r.GapWithHint(err, r.GapHint) }

// GapWithHint is Gap with another hint.
func (r Reporter) GapWithHint(err error, hint string) error {
	return fault.WithHint(r.Describe("read the binary log", err), hint)
}

const (
	codeAccessDenied = 1045
	codeReadBinlog   = 1236 // the server can't send the binary log
)

// remedies are hints for errors of the server.
var remedies = map[uint16]string{
	codeAccessDenied:     "check the user and the password in url, and GRANT REPLICATION SLAVE ON *.* to the user",
	1044:                 "GRANT SELECT on the database to the user, and LOCK TABLES for the first copy",
	1049:                 "create the database, or correct url",
	dial.CodeTableDenied: "GRANT SELECT on the tables to the user",
	1143:                 "GRANT SELECT on all columns of the tables to the user",
	1227:                 "GRANT REPLICATION SLAVE ON *.* to the user",
}

// WrapError adds the operation, the class and a hint to an error.
func (r Reporter) WrapError(operation string, err error) error {
	if _, ok := errors.AsType[*fault.Error](err); err == nil || ok || errors.Is(err, context.Canceled) {
		return err
	}

	code := max(dial.Code(err), dial.ReplicationCode(err))
	described := r.Describe(operation, err)
	switch {
	case code == codeReadBinlog:
		return r.explainRefusal(err)
	case remedies[code] != "":
		return fault.Permanent(described, remedies[code])
	case dial.IsReplicationLost(err):
		return fault.Connection(described)
	}

	return &fault.Error{Class: fault.Classify(err), Err: described}
}

// explainRefusal tells why the server doesn't send its binary log.
func (r Reporter) explainRefusal(err error) error {
	said := err.Error()
	switch {
	case strings.Contains(said, "same server_"):
		return fmt.Errorf("%w: %w", fault.ErrSuspect, r.Describe("read the binary log", fmt.Errorf("%w (%s)", err, r.RivalHint)))
	case strings.Contains(said, "max_allowed_packet"):
		return fault.Permanent(r.Describe("read the binary log", err), "raise max_allowed_packet of the server")
	case strings.Contains(said, "purged"):
		return r.purged()
	}

	return r.Gap(fmt.Errorf("%w: %w", err, fault.ErrGap))
}

// Errors of the server for missing privileges.
const (
	CodeDatabaseDenied  = 1044
	codeColumnDenied    = 1143
	codePrivilegeDenied = 1227
)

// IsDenied reports whether the user lacks a privilege.
func IsDenied(err error) bool {
	code := max(dial.Code(err), dial.ReplicationCode(err))
	return slices.Contains([]uint16{CodeDatabaseDenied, codeAccessDenied, dial.CodeTableDenied, codeColumnDenied, codePrivilegeDenied}, code)
}

// ErrAltered means that a table no longer has the columns or the key with which its reading began.
var ErrAltered = errors.New("the table was altered")
