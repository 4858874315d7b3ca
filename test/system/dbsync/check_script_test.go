//go:build servers

package dbsync

import (
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/replica/schema/pgdump"
	"github.com/mqbridge/mqb/test/harness"
)

// obstacles are what people's databases have before a move, each with the statements for the source and the target.
var obstacles = [][2]string{
	{"REVOKE @app FROM @mqb", ""},
	{"ALTER ROLE @mqb NOREPLICATION", ""},
	{"", "REVOKE @app FROM @mqb"},
	{"", "ALTER ROLE @mqb NOREPLICATION"},
	{"", "ALTER DATABASE @database OWNER TO postgres"},
	{"", "ALTER DATABASE @database OWNER TO postgres; DROP ROLE @app"},
	{"CREATE ROLE @staff; CREATE SCHEMA sales AUTHORIZATION @staff; SET ROLE @staff; CREATE TABLE sales.orders (id serial PRIMARY KEY); CREATE SEQUENCE sales.numbers", ""},
	{"CREATE ROLE @guest LOGIN; GRANT SELECT ON entries TO @guest", ""},
	{"ALTER TABLE entries ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY everything ON entries USING (true)", ""},
	{"CREATE EXTENSION dblink", ""},
	{"SET ROLE @app; CREATE EXTENSION cube; RESET ROLE; CREATE EXTENSION earthdistance; ALTER TABLE entries ADD place earth", ""},
	{"SET ROLE @app; CREATE TABLE log (line text); INSERT INTO log VALUES ('a')", ""},
	{"SET ROLE @app; CREATE TABLE days (day int) PARTITION BY RANGE (day); CREATE TABLE early PARTITION OF days DEFAULT", ""},
	{"SET ROLE @app; CREATE TABLE fixed (id int PRIMARY KEY); REVOKE TRIGGER ON fixed FROM @app", ""},
	{"ALTER TABLE entries ENABLE ALWAYS TRIGGER note", ""},
}

// The judge is the move itself: after one run of the script, nothing may stop it.
//
//tier:soak [2-9]|1[0-9]
func TestTheScriptOfOneCheckRemovesAllObstacles(t *testing.T) {
	t.Parallel()
	from, to := harness.Postgres(t), harness.PostgresVersion(t, 18)
	mqbctl := newCommand(t).withProgramsOf(to)
	for seed := range uint64(20) {
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) {
			t.Parallel()
			c, suffix, random := command{t, mqbctl.dir}, newSuffix(), rand.New(rand.NewPCG(seed, 0))
			admins := [2]string{from.NewDatabase(t), to.NewDatabase(t)}
			run := func(side int, statements string) {
				names := strings.NewReplacer("@database", filepath.Base(admins[side]), "@app", "app_"+suffix, "@mqb", "mqb_"+suffix, "@staff", "staff_"+suffix, "@guest", "guest_"+suffix)
				harness.PostgresExec(t, admins[side], names.Replace(statements))
			}

			for side := range admins {
				newPair(t, admins[side], admins[1-side])
				run(side, "CREATE ROLE @app; CREATE ROLE @mqb LOGIN REPLICATION IN ROLE @app; ALTER DATABASE @database OWNER TO @app")
			}

			run(0, "SET ROLE @app; "+ledger)
			for _, obstacle := range obstacles {
				if seed == 0 || random.IntN(3) == 0 {
					t.Log(obstacle)
					run(0, obstacle[0])
					run(1, obstacle[1])
				}
			}

			source, target := withUser(admins[0], "mqb_"+suffix, "secret"), withUser(admins[1], "mqb_"+suffix, "secret")
			script := c.printScript(source, target)
			psql := exec.Command(to.Program("psql"), "--no-psqlrc", "--set=ON_ERROR_STOP=1", to.URL("postgres"))
			if regexp.MustCompile(`(?m)^ALTER .* TRIGGER`).MatchString(script) {
				t.Error("the script changes a trigger without asking")
			}

			psql.Stdin = strings.NewReader(strings.ReplaceAll(script, "-- Only you can decide on this: ALTER TABLE public.entries ENABLE", "ALTER TABLE public.entries ENABLE"))
			if output, err := psql.CombinedOutput(); err != nil {
				t.Fatalf("psql: %v\n%s\n%s", err, output, script)
			}

			if t.Log(script); c.printScript(source, target) != "" {
				t.Fatalf("a second check prints:\n%s", c.printScript(source, target))
			}

			if strings.Contains(script, "GRANT SELECT") {
				t.Error("the script grants what the role gets from the owner")
			}

			c.want(0, "sync", source, target, "--schema", "full", "--drain")
			c.want(0, switchArgs(source, target, "--reverse")...)
			c.want(0, "sync", target, source, "--drain")
		})
	}
}

// printScript returns the standard output of a check, whatever it finds.
func (c command) printScript(source, target string) string {
	script, _ := c.newProcess("sync", source, target, "--schema", "full", "--check").Output()
	return string(script)
}

func TestTheCheckNamesAProgramThatOnlyTheWayBackNeeds(t *testing.T) {
	t.Parallel()
	m := newFullMove(t, ledger)
	output := newCommand(t).want(0, "sync", m.SourceURL, m.TargetURL, "--schema", "full", "--check")

	// Most machines have an older one.
	if _, err := pgdump.Find(t.Context(), 18, 15); strings.Contains(output, "needs pg_dump 18") != (err != nil) {
		t.Errorf("the search for pg_dump 18 gives %v, and the check prints:\n%s", err, output)
	}
}
