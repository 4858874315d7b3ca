package clickhouse

import (
	"errors"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

var causes = map[int]cause.Cause{
	516: {Kind: cause.Password},
	194: {Kind: cause.Password},
	497: {Kind: cause.Permission},
	16:  {Kind: cause.Missing, Object: "column"},
	60:  {Kind: cause.Missing, Object: "table"},
	81:  {Kind: cause.Missing, Object: "database"},
	473: {Kind: cause.Locked},
	164: {Kind: cause.ReadOnly},
	242: {Kind: cause.ReadOnly},
	243: {Kind: cause.Full},
	202: {Kind: cause.Overloaded},
	241: {Kind: cause.Overloaded},
	252: {Kind: cause.Overloaded},
}

// Diagnose recognizes the errors of the server.
func Diagnose(err error) cause.Cause {
	if answer, ok := errors.AsType[*ServerError](err); ok {
		return causes[answer.Code]
	}

	return cause.Cause{}
}
