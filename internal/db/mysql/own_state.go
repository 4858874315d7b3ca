package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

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

// Tables returns the database as the server of mqb's own tables. Their names are in backticks.
func (l Login) Tables(states ...durable.State) durable.Server {
	return durable.Server{Key: fmt.Sprint("mysql ", l.URL, l.TLS), States: states, Inspect: l.inspect}
}

func (l Login) inspect(ctx context.Context, states []durable.State) (report durable.Report, err error) {
	settings, err := l.TLS.ClientIfGiven(l.Access)
	if err != nil {
		return report, err
	}

	config, err := Parse(l.URL, Options{TLS: settings, Access: l.Access})
	if err != nil {
		return report, err
	}

	db := config.NewClient("doctor", pool.FromContext(ctx, pool.Options{Credentials: pool.Credentials(settings, l.Access)})).DB()
	defer db.Close()

	report.Address = "mysql://" + config.Address()
	if report.Weaknesses, err = findWeakEngines(ctx, db, config.Database(), states); err != nil {
		return report, err
	}

	flushes, err := FindLazyFlushes(ctx, db)
	for _, lazy := range flushes {
		weakness := durable.Weakness{
			Problem: fmt.Sprintf("%s is %d, so a power cut loses the last changes of mqb's tables", lazy.Setting, lazy.Value),
			Advice:  "set it to 1 in the server's configuration, and run", Fix: "SET GLOBAL " + lazy.Setting + " = 1;",
		}
		if lazy.Provider.IsManaged() {
			weakness.Advice, weakness.Fix = "change it at "+lazy.Provider.Name, lazy.Provider.SettingHint(lazy.Setting, "1")
		}

		report.Weaknesses = append(report.Weaknesses, weakness)
	}

	return report, err
}

// findWeakEngines finds the tables whose engine has no transactions, such as MyISAM and MEMORY.
func findWeakEngines(ctx context.Context, db *sql.DB, database string, states []durable.State) (found []durable.Weakness, err error) {
	isOwn, schemas := map[string]bool{}, []string{database}
	for _, state := range states {
		if schema, _, ok := strings.Cut(state.Name, "`.`"); ok {
			isOwn[state.Name], schemas = true, append(schemas, strings.ReplaceAll(schema[1:], "``", "`"))
		} else {
			isOwn[QuoteName(database)+"."+state.Name] = true
		}
	}

	slices.Sort(schemas)
	for _, schema := range slices.Compact(schemas) {
		tables, err := Catalog{DB: db}.List(ctx, schema, "")
		if err != nil {
			return nil, err
		}

		slices.SortFunc(tables, func(a, b Listed) int { return strings.Compare(a.Table, b.Table) })
		for _, table := range tables {
			if quoted := QuoteTable(table.Schema, table.Table); table.LacksTransactions && isOwn[quoted] {
				found = append(found, durable.Weakness{
					Problem: fmt.Sprintf("table %s.%s has the engine %s, which can lose rows in a crash", table.Schema, table.Table, table.Engine),
					Advice:  "run", Fix: "ALTER TABLE " + quoted + " ENGINE = InnoDB ROW_FORMAT = DYNAMIC;",
				})
			}
		}
	}

	return found, nil
}
