//go:build servers

package release

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

// The release has set one record aside, and a second blocks the route. Each must reach the table once.
func asideScenarios() []scenario {
	output := strings.Replace(sqliteOutput, "${message:id}", "''", 1) // each replay makes new ids
	return []scenario{{
		name: "set-aside", onNode: true, input: "in.db", begin: beginAside, resume: resumeAside,
		route:     fromTable(`cursor_column: id, select_query: "SELECT id, payload ->> 'note' AS note FROM source"`, routeText("", output)),
		sqlBefore: map[string]string{"out.db": createRefusingOrders},
	}}
}

func beginAside(s *site) {
	f := s.newFleet()
	must(s.t, f.Start(nodeName))
	fleettest.Apply(s.t, f, s.expand(s.route))

	s.setAside(f, "note-12.")
	s.awaitBlocking(f, "note-14.")
	f.Kill(nodeName)
}

func resumeAside(s *site, _ fixture) {
	f := s.newFleet()
	must(s.t, f.Start(nodeName))
	s.setAside(f, "note-14.")
	fleettest.Done(s.t, f, 1, deadline)

	harness.SQLiteExec(s.t, s.path("out.db"), "DROP TRIGGER refuse")
	_, err := f.Ctl(s.t.Context(), "dlq", "replay", "orders")
	must(s.t, err)
	f.StopAll()
}

func (s *site) setAside(f *fleet.Fleet, note string) {
	_, err := f.Ctl(s.t.Context(), "dlq", "set-aside", "orders", "--id", s.awaitBlocking(f, note))
	must(s.t, err)
}

// awaitBlocking returns the id of the record with this note, once it blocks the route.
func (s *site) awaitBlocking(f *fleet.Fleet, note string) string {
	var blocking struct{ Record struct{ ID string } }
	harness.Eventually(s.t, deadline, func() error {
		out, err := f.Ctl(s.t.Context(), "dlq", "blocking", "orders", "-o", "json")
		if err != nil || !bytes.Contains(out, []byte(note)) {
			return fmt.Errorf("%s doesn't block the route: %s %v", note, out, err)
		}

		return json.Unmarshal(out, &blocking)
	})

	return blocking.Record.ID
}
