package state

import (
	"context"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/dial/redis"
)

// Servers returns the server of a store, as for connectors.MiddlewareType.OwnState. Other stores have no
// setting that would make them less durable.
func Servers(rawURL string, opt Options) []connectors.StateServer {
	scheme, _, _ := strings.Cut(rawURL, "://")
	serverURL, table := splitTable(rawURL, opt.Table)
	switch scheme {
	case "postgres", "postgresql":
		login := postgres.Login{URL: serverURL, Access: opt.Access}
		return []connectors.StateServer{login.Tables(connectors.OwnState{Name: postgresDialect.quoteName(table)})}
	case "mysql", "mariadb":
		login := mysql.Login{URL: serverURL, Access: opt.Access}
		return []connectors.StateServer{login.Tables(connectors.OwnState{Name: mysqlDialect.quoteName(table)})}
	case "redis", "rediss":
		inspect := func(ctx context.Context, _ []connectors.OwnState) (connectors.StateReport, error) {
			return inspectRedis(ctx, rawURL, opt)
		}

		return []connectors.StateServer{{Key: serverURL, Inspect: inspect}}
	}

	return nil
}

func inspectRedis(ctx context.Context, rawURL string, opt Options) (report connectors.StateReport, err error) {
	options, _, err := parseRedis(rawURL, opt.Table)
	if err != nil {
		return report, err
	}

	link := redis.NewLink(options, redisPeers.In(opt.Scope), opt.Access, callTimeout)
	defer link.Close()

	report.Address = "redis://" + options.InitAddress[0]
	session, err := link.Session(ctx)
	if err != nil {
		return report, err
	}

	report.Weaknesses, err = session.FindWeaknesses(ctx)
	return report, err
}
