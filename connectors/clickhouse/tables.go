package clickhouse

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"strings"

	"github.com/mqbridge/mqb/connectors"
	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/connectors/internal/tables"
	"github.com/mqbridge/mqb/internal/db/clickhouse"
	"github.com/mqbridge/mqb/route"
)

const (
	codeNoTable = 60
	// maxTableBytes leaves room for what the server adds to the name of the table's file.
	maxTableBytes = 200
)

// compileTable returns the template in table, and its database.
func (c *Config) compileTable() (database string, _ *destination.Template, _ error) {
	database, text := tables.CutSchema(c.Table)
	switch {
	case c.LookupQuery != "":
		return "", nil, &route.ConfigError{Field: "table", Msg: "takes no template with lookup_query", Hint: "use a fixed name"}
	case database != "" && !namePattern.MatchString(database), cmp.Or(database, c.Database) == "system":
		return "", nil, &route.ConfigError{Field: "table", Msg: "is not in a database that a template may write to", Hint: "sales.${metadata:postgres.table}"}
	}

	template, err := tables.Compile("table", text, destination.Rule{MaxBytes: maxTableBytes, Check: func(name []byte) error {
		if !namePattern.Match(name) {
			return errors.New("may have only ASCII letters, digits and _, and must not begin with a digit")
		}

		return nil
	}})

	return database, template, err
}

// TakesLetters refuses settings that a dlq can't follow.
func (c *Config) TakesLetters(any) *route.ConfigError { return tables.RefuseInDLQ("table", c.Table) }

// tablesSink is an output whose table is a template. It checks each table at its first record.
type tablesSink struct {
	base     *sink
	database string // "" for that of the setting
	template *destination.Template
	limit    *destination.Limit
}

func newTablesSink(base *sink) (connectors.Sink, error) {
	database, template, err := base.config.compileTable()
	return &tablesSink{base, database, template, destination.NewLimit(base.config.MaxDestinations)}, err
}

// Close implements connectors.Sink.
func (s *tablesSink) Close() error { return s.base.Close() }

// Check implements connectors.Sink.
func (s *tablesSink) Check(ctx context.Context) error {
	if err := clickhouse.Finish(s.base.Post(ctx, url.Values{"query": {"SELECT 1 FORMAT Null"}}, nil)); err != nil {
		return s.base.wrapError("connect", err)
	}

	return nil
}

// Prepare implements connectors.Sink.
func (s *tablesSink) Prepare(ctx context.Context, _ connectors.Partition) (connectors.Prepared, error) {
	return connectors.OpenFunc(func(_ context.Context, claim connectors.Claim) (connectors.Writer, error) {
		return tablesWriter{sink: s.base, Writer: tables.NewWriter(&tables.Set[connectors.PlainWriter]{
			Names: s.template.NewNames(claim.Identity(), s.limit), Taken: s.takenNames(),
			Open: func(ctx context.Context, name string, _ []string) (connectors.PlainWriter, error) {
				return s.openTable(ctx, name, claim)
			},
		})}, nil
	}), s.Check(ctx)
}

// takenNames returns the tables of the input and the dlq, if they are in the same database.
func (s *tablesSink) takenNames() (names []string) {
	for _, config := range tables.OtherConfigs[*Config](s.base.site) {
		database, table := tables.CutSchema(config.Table)
		if config.URL == s.base.config.URL && cmp.Or(database, config.Database) == cmp.Or(s.database, s.base.config.Database) {
			names = append(names, table)
		}
	}

	return names
}

func (s *tablesSink) openTable(ctx context.Context, name string, claim connectors.Claim) (connectors.PlainWriter, error) {
	table, config := *s.base, *s.base.config
	config.Table = strings.TrimPrefix(s.database+"."+name, ".")
	table.client = &client{Client: s.base.Client, config: &config, spec: s.base.spec}

	if err := table.Check(ctx); clickhouse.Code(err) == codeNoTable {
		return nil, tables.BadRecord("table %s does not exist (create it)", config.Table)
	} else if err != nil {
		return nil, err
	}

	opened, err := table.openWriter(ctx, claim)
	plain, _ := opened.(connectors.PlainWriter)
	return plain, err
}

type tablesWriter struct {
	*tables.Writer
	sink *sink
}

// BulkRows implements connectors.BulkWriter.
func (w tablesWriter) BulkRows() int { return w.sink.BulkRows() }
