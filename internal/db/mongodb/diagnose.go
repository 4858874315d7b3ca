package mongodb

import (
	"errors"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/mqbridge/mqb/internal/failure/cause"
)

// causes has the codes of the server. An error may have several, so their order counts.
var causes = []struct {
	code int
	cause.Cause
}{
	{18, cause.Cause{Kind: cause.Password}},
	{13, cause.Cause{Kind: cause.Permission}},
	{26, cause.Cause{Kind: cause.Missing, Object: "collection"}},
	{24, cause.Cause{Kind: cause.Locked}},
	{14031, cause.Cause{Kind: cause.Full}},
	{10107, cause.Cause{Kind: cause.ReadOnly}}, // not the primary
}

// Diagnose recognizes the errors of the server and the driver.
func Diagnose(err error) cause.Cause {
	server, isServer := errors.AsType[mongo.ServerError](err)
	handshake, _ := errors.AsType[driver.Error](err) // the driver doesn't convert the errors of a login
	for _, known := range causes {
		if isServer && server.HasErrorCode(known.code) || int(handshake.Code) == known.code {
			return known.Cause
		}
	}

	if errors.As(err, new(topology.ServerSelectionError)) {
		return cause.Cause{Kind: cause.Unreachable}
	}

	return cause.Cause{}
}
