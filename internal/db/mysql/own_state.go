package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/mqbridge/mqb/internal/access"
	"github.com/mqbridge/mqb/internal/db/pool"
	"github.com/mqbridge/mqb/internal/db/sqlrows"
	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/internal/durable"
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

	setting, value, err := findLazyFlush(ctx, db)
	if setting != "" {
		report.Weaknesses = append(report.Weaknesses, durable.Weakness{
			Problem: fmt.Sprintf("%s is %d, so a power cut loses the last changes of mqb's tables", setting, value),
			Advice:  "set it to 1 in the server's configuration, and run", Fix: "SET GLOBAL " + setting + " = 1;",
		})
	}

	return report, err
}

// findWeakEngines finds the tables whose engine has no transactions, such as MyISAM and MEMORY.
func findWeakEngines(ctx context.Context, db *sql.DB, database string, states []durable.State) (found []durable.Weakness, err error) {
	quote := func(name string) string { return "`" + strings.ReplaceAll(name, "`", "``") + "`" }

	isOwn, schemas := map[string]bool{}, []any{database}
	for _, state := range states {
		if schema, _, ok := strings.Cut(state.Name, "`.`"); ok {
			isOwn[state.Name], schemas = true, append(schemas, strings.ReplaceAll(schema[1:], "``", "`"))
		} else {
			isOwn[quote(database)+"."+state.Name] = true
		}
	}

	var schema, name, engine string
	err = sqlrows.Query(ctx, db, `SELECT t.table_schema, t.table_name, t.engine FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine
		WHERE t.table_schema IN (?`+strings.Repeat(", ?", len(schemas)-1)+`) AND e.transactions <> 'YES' ORDER BY 1, 2`, schemas...).
		Each([]any{&schema, &name, &engine}, func() {
			if table := quote(schema) + "." + quote(name); isOwn[table] {
				found = append(found, durable.Weakness{
					Problem: fmt.Sprintf("table %s.%s has the engine %s, which can lose rows in a crash", schema, name, engine),
					Advice:  "run", Fix: "ALTER TABLE " + table + " ENGINE = InnoDB ROW_FORMAT = DYNAMIC;",
				})
			}
		})

	return found, err
}
