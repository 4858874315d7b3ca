//go:build servers

package postgrescdc_test

import (
	"bytes"
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/test/harness"
)

//tier:soak
func TestANewSlotIsAFailoverSlot(t *testing.T) {
	t.Parallel()
	db := newDatabaseOn(t, harness.PostgresVersion(t, 18), "CREATE PUBLICATION p FOR ALL TABLES")
	route := &repeatedRoute{db: db}
	route.mustRun(t)

	isFailover := harness.PostgresValue[bool](t, db.url, "SELECT failover FROM pg_replication_slots WHERE slot_name = $1", db.slot)
	if !isFailover || !bytes.Contains(route.position.Token, []byte(`"timeline":1`)) {
		t.Errorf("failover: %v, position: %s", isFailover, route.position.Token)
	}
}

// The server is promoted in place, so that it has the slot without a second server.
func TestAFailoverIsAGapOnlyIfTheRouteWasAhead(t *testing.T) {
	t.Parallel()
	server := harness.StartPostgres(t)
	db := newDatabaseOn(t, server, "CREATE TABLE t (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE t")
	route := &repeatedRoute{db: db}
	route.mustRun(t)
	route.position.Token = regexp.MustCompile(`,"last":{.*?}`).ReplaceAll(route.position.Token, nil) // as earlier releases stored it

	db.exec(t, "COPY (SELECT) TO '"+harness.PostgresValue[string](t, db.url, "SHOW data_directory")+"/standby.signal'")
	server.Stop()
	server.Restart(t)
	db.exec(t, "SELECT pg_promote()")
	db.exec(t, "INSERT INTO t VALUES (1)")
	if got := route.mustRun(t); got != `insert {"id":1}` {
		t.Error(got)
	}

	route.position.Token = bytes.Replace(route.position.Token, []byte(`"timeline":2`), []byte(`"timeline":1`), 1)
	if _, err := route.run(t); !errors.Is(err, connectors.ErrGap) || !strings.Contains(err.Error(), "has taken over") {
		t.Errorf("after a position beyond the end of its timeline: %v", err)
	}
}
