package pgdump

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/failure/fault"
	"github.com/mqbridge/mqb/internal/lib/wait"
)

// Login says how to reach a database.
type Login struct {
	URL string
	// Password replaces the password in the URL.
	Password string
}

// pg_dump keeps its locks while it waits for the next. It gives up before a migration would fail with a deadlock.
const (
	lockWait  = "300"
	lockTries = 40
	lockPause = 500 * time.Millisecond
)

// Dump returns the entries of a schema, in the order of their creation. It leaves out the tables that match some patterns.
func (p Program) Dump(ctx context.Context, login Login, excluded []string) ([]*Entry, error) {
	address, err := login.address()
	if err != nil {
		return nil, err
	}

	// A name may be a keyword in the target's version.
	args := []string{"--format=custom", "--schema-only", "--quote-all-identifiers", "--no-subscriptions", "--no-password", "--encoding=UTF8", "--lock-wait-timeout=" + lockWait, "--dbname=" + address}
	for _, pattern := range excluded {
		args = append(args, "--exclude-table="+pattern)
	}

	archive, err := p.dumpUnlocked(ctx, login, args)
	if err != nil {
		return nil, err
	}

	script, err := p.run(ctx, archive, nil, "pg_restore", "--verbose", "--file=-")
	if err != nil {
		return nil, err
	}

	return parse(string(script))
}

func (p Program) dumpUnlocked(ctx context.Context, login Login, args []string) ([]byte, error) {
	variables := []string{"PGPASSWORD=" + login.Password, "PGAPPNAME=mqb sync", "PGCONNECT_TIMEOUT=10"}
	for tries := 1; ; tries++ {
		archive, err := p.run(ctx, nil, variables, "pg_dump", args...)
		if err == nil || !strings.Contains(err.Error(), "LOCK TABLE") || strings.Contains(err.Error(), "permission denied") {
			return archive, err
		}

		if tries == lockTries {
			return nil, fault.Permanent(fmt.Errorf("source: a table stays locked: %w", err), "run the command again after the migration")
		}

		if err := wait.Sleep(ctx, lockPause); err != nil {
			return nil, err
		}
	}
}

// sharedParameters are the parameters of a URL that libpq knows too. It refuses others, such as the settings of a session.
var sharedParameters = []string{
	"host", "port", "user", "dbname", "service", "connect_timeout", "target_session_attrs", "application_name", "krbsrvname", "channel_binding", "require_auth",
	"sslmode", "sslrootcert", "sslcert", "sslkey", "sslsni", "sslnegotiation", "ssl_min_protocol_version", "ssl_max_protocol_version",
	"hostaddr", "gssencmode", "keepalives", "keepalives_idle", "keepalives_interval", "keepalives_count",
}

// textOptions make the dump's constants independent of the database's settings.
const textOptions = " -c standard_conforming_strings=on -c lc_monetary=C"

// address returns the URL without secrets, since other users of the machine can see the arguments of a program.
func (l Login) address() (string, error) {
	// Unlike net/url, both drivers accept a list of hosts and a ? in a password, and don't take + for a space.
	_, place, _ := strings.Cut(l.URL, "://")
	if end := strings.IndexAny(place, "@/"); end >= 0 && place[end] == '@' {
		user, _, _ := strings.Cut(place[:end], ":")
		place = user + place[end:]
	}

	place, rawQuery, _ := strings.Cut(place, "?")
	query, _ := url.ParseQuery(strings.ReplaceAll(rawQuery, "+", "%2B"))
	if query.Has("sslpassword") {
		return "", fault.Permanent(errors.New("pg_dump can't be given sslpassword safely"), "use a client key without a password")
	}

	kept := url.Values{"options": {query.Get("options") + textOptions}}
	for name, values := range query {
		if slices.Contains(sharedParameters, name) {
			kept[name] = values
		}
	}

	return "postgresql://" + place + "?" + strings.ReplaceAll(kept.Encode(), "+", "%20"), nil
}
