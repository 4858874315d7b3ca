//go:build servers

package dbsync

import (
	"regexp"
	"testing"

	"github.com/mqbridge/mqb/test/harness"
)

// newRolePair is newPostgresPair for tests of guards: the roles of p have only the grants of the manual. The
// application's role has run the statements. The inSource and inTarget of admin run as the superuser.
func newRolePair(t *testing.T, statements string) (p, admin *pair) {
	p = newPostgresPair(t, "")
	admin = &pair{t: t, Config: p.Config}
	p.SourceURL, p.TargetURL = newPrintedRole(t, p.SourceURL, "source"), newPrintedRole(t, p.TargetURL, "target")
	admin.inSource("SELECT set_config('role', 'app_' || current_database(), false); " + statements)
	return p, admin
}

// newPrintedRole returns the URL of a role with the manual's grants for the "source" or the "target". Tests share a
// server, so the roles are named mqb_DATABASE and app_DATABASE.
func newPrintedRole(t *testing.T, superuserURL, side string) string {
	database := harness.PostgresValue[string](t, superuserURL, "SELECT current_database()::text")
	grants := "CREATE ROLE app; GRANT CREATE ON DATABASE shop TO app; GRANT CREATE ON SCHEMA public TO app;" + printedGrants(t, "PostgreSQL as the "+side)
	grants = regexp.MustCompile(`\b(app|mqb)\b`).ReplaceAllString(grants, "${1}_"+database)
	harness.PostgresExec(t, superuserURL, regexp.MustCompile(`\bshop\b`).ReplaceAllString(grants, database))
	return withUser(superuserURL, "mqb_"+database, "secret")
}
