package postgres

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/lib/durable"
	"github.com/mqbridge/mqb/internal/security/access"
)

// Login says how to reach a database in which mqb has state.
type Login struct {
	URL    string
	TLS    tlsconfig.Config
	Access *access.Rules
}

// Tables returns the database as the server of mqb's own tables. Their names are quoted as in SQL.
func (l Login) Tables(states ...durable.State) durable.Server {
	return l.newServer("tables", states, findUnlogged)
}

// Slot returns the database as the server of a replication slot.
func (l Login) Slot(name string) durable.Server {
	return l.newServer("slots", []durable.State{{Name: name}}, findWeakSlots)
}

// Slots is Slot for a route that doesn't know the name.
func (l Login) Slots() durable.Server { return l.newServer("slots", nil, findWeakSlots) }

// weaknessFinder gets the names of states, and what each of them guards.
type weaknessFinder func(ctx context.Context, client *Client, names, guarded []string) ([]durable.Weakness, error)

func (l Login) newServer(kind string, states []durable.State, find weaknessFinder) durable.Server {
	inspect := func(ctx context.Context, states []durable.State) (report durable.Report, err error) {
		settings, err := l.TLS.ClientIfGiven(l.Access)
		if err != nil {
			return report, err
		}

		config, err := Parse(l.URL, Options{TLS: settings, Access: l.Access, ApplicationName: "mqb doctor"})
		if err != nil {
			return report, err
		}

		client := config.NewClient(pool.FromContext(ctx, pool.Options{Credentials: pool.Credentials(settings, l.Access)}))
		defer client.Close()

		var names, guarded []string
		for _, state := range states {
			names, guarded = append(names, state.Name), append(guarded, state.Guards)
		}

		report.Address = "postgres://" + config.Address()
		report.Weaknesses, err = find(ctx, client, names, guarded)
		return report, err
	}

	return durable.Server{Key: fmt.Sprint("postgres ", kind, " ", l.URL, l.TLS), States: states, Inspect: inspect}
}

// unloggedSQL leaves out a table whose data is unlogged as well, since a crash empties both.
const unloggedSQL = `SELECT DISTINCT format('%I.%I', n.nspname, c.relname) FROM unnest($1::text[], $2::text[]) AS state (name, guards)
	JOIN pg_class c ON c.oid = to_regclass(nullif(state.name, '')) JOIN pg_namespace n ON n.oid = c.relnamespace
	WHERE c.relpersistence = 'u' AND NOT EXISTS (SELECT FROM pg_class WHERE oid = to_regclass(nullif(state.guards, '')) AND relpersistence = 'u')
	ORDER BY 1`

func findUnlogged(ctx context.Context, client *Client, names, guarded []string) (found []durable.Weakness, err error) {
	for i, name := range names {
		if names[i], err = client.FindOwnTable(ctx, name); err != nil {
			return nil, err
		}
	}

	_, err = client.Rows(ctx, func(rows pgx.Rows) error {
		var table string
		err := rows.Scan(&table)
		found = append(found, durable.Weakness{
			Problem: "table " + table + " is unlogged, so a crash empties it, and no standby has it",
			Advice:  "as its owner, run", Fix: "ALTER TABLE " + table + " SET LOGGED;",
		})
		return err
	}, unloggedSQL, names, guarded)

	return found, err
}

// waitsForStandbysSQL is true if a failover slot gets only changes that the standbys have. Otherwise its reader
// may be ahead of a new primary, and then stops there. Servers before version 17 have no such slots.
const waitsForStandbysSQL = `(coalesce(current_setting('synchronized_standby_slots', true), '') <> '' AND NOT pg_is_in_recovery())`

// localSlotsSQL reads the column failover from JSON, since older servers lack it.
const localSlotsSQL = `SELECT slot_name::text, database::text FROM pg_replication_slots s
	WHERE slot_name::text = ANY ($1::text[]) AND database = current_database() AND to_jsonb(s) ->> 'failover' = 'false' AND ` + waitsForStandbysSQL + ` ORDER BY 1`

// findWeakSlots also names the slots that nobody reads, unless a route has them.
func findWeakSlots(ctx context.Context, client *Client, names, _ []string) ([]durable.Weakness, error) {
	found, err := findLocalSlots(ctx, client, names)
	if err != nil {
		return found, err
	}

	unread, err := UnreadSlots(ctx, client)
	for _, slot := range unread {
		if !slices.Contains(names, slot.Name) {
			found = append(found, durable.Weakness{Problem: slot.Warning, Advice: slot.Advice, Fix: slot.Drop})
		}
	}

	return found, err
}

func findLocalSlots(ctx context.Context, client *Client, names []string) (found []durable.Weakness, err error) {
	_, err = client.Rows(ctx, func(rows pgx.Rows) error {
		var slot, database string
		err := rows.Scan(&slot, &database)
		found = append(found, durable.Weakness{
			Problem: "replication slot " + slot + " is not copied to the standbys, so a failover loses the changes that were not read yet",
			Advice:  "pause its route, connect with psql \"dbname=" + strings.ReplaceAll(database, " ", `\ `) + " replication=database\", and run",
			Fix:     `ALTER_REPLICATION_SLOT "` + slot + `" (FAILOVER);`,
		})
		return err
	}, localSlotsSQL, names)

	return found, err
}
