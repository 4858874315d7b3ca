package dbsync

import (
	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/internal/db"
	"github.com/mqbridge/mqb/internal/db/mysql"
	"github.com/mqbridge/mqb/internal/db/postgres"
	"github.com/mqbridge/mqb/internal/replica/systems"
	"github.com/mqbridge/mqb/message"
)

// ownState implements connectors.Type.OwnState. The target has all state of a sync, except its slot.
func ownState(config any, site connectors.Site) []connectors.StateServer {
	c := config.(*Config)
	if site.Leg == "" && sourceCapabilities(c).HoldsLog {
		return []connectors.StateServer{postgres.Login{URL: c.URL, TLS: c.TLS, Access: site.Spec.Access}.Slots()}
	}

	if site.Leg == "" {
		return nil
	}

	switch system, _ := systems.FindTarget(c.URL); system.Name {
	case message.SystemPostgres:
		login := postgres.Login{URL: c.URL, TLS: c.TLS, Access: site.Spec.Access}
		return []connectors.StateServer{login.Tables(connectors.OwnState{Name: db.StateTable})}
	case message.SystemMySQL:
		login := mysql.Login{URL: c.URL, TLS: c.TLS, Access: site.Spec.Access}
		return []connectors.StateServer{login.Tables(connectors.OwnState{Name: "`" + db.StateTable + "`"})}
	}

	return nil
}
