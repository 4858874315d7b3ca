package config

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/connectors/sqlx/internal/dialect"
	"github.com/mqbridge/mqb/connectors/sqlx/internal/syntax"
	"github.com/mqbridge/mqb/route"
)

// applyLogin puts username and password into the URL. It leaves an invalid URL to ValidateURL.
func (c *Endpoint) applyLogin() {
	if c.Username == "" && c.Password == "" || c.Dialect() == dialect.SQLite {
		return
	}

	if address, err := url.Parse(c.URL); err == nil {
		password, _ := address.User.Password()
		address.User = url.UserPassword(cmp.Or(c.Username, address.User.Username()), cmp.Or(c.Password, password))
		c.URL = address.String()
	}
}

func (c *Endpoint) validate(side route.Side) []error {
	c.applyLogin()
	if side == route.Input {
		return slices.Concat(c.ValidateInput(), c.checkConversion(side), c.checkVersion(side))
	}

	errs := slices.Concat(c.ValidateURL(), c.checkConversion(side), c.checkPartitions(side), c.checkVersion(side))
	route.NewRefuser(&errs)(c.SourceMetadata, "source_metadata", "has no effect on an output", "set it on the input")
	route.NewRefuser(&errs)(c.Query != "", "query", "has no effect on an output", "use insert_query or lookup_query")
	if err := c.Parse(); err != nil {
		errs = append(errs, err)
	}

	return errs
}

// ValidateURL checks url and tls, without reading a file.
func (c *Endpoint) ValidateURL() (errs []error) {
	var settings *tls.Config
	if c.TLS.Given() {
		settings = &tls.Config{} // #nosec G402 -- never used: the files are read on the node that runs the route
	}

	if _, err := c.Dialect().Locate(c.URL, settings); err != nil {
		errs = append(errs, &route.ConfigError{Field: "url", Msg: err.Error()})
	} else if c.Dialect() == dialect.SQLite && settings != nil {
		errs = append(errs, &route.ConfigError{Field: "tls", Msg: "a file has no connection to encrypt", Hint: "remove the block"})
	}

	return append(errs, c.TLS.Validate()...)
}

// Parse parses the target table and the query. Its errors are *route.ConfigError.
func (c *Endpoint) Parse() error {
	if err := c.parseTarget(); err != nil {
		return err
	}

	if err := c.CheckApply("key", c.Key); err != nil {
		return err
	}

	switch {
	case c.Loads() && c.LookupQuery != "":
		return &route.ConfigError{Field: "load_mode", Msg: "cannot be combined with lookup_query", Hint: "remove one of them"}
	case c.LoadMode == "replace" && c.stmt != nil && c.stmt.Table == "":
		return &route.ConfigError{Field: "load_mode", Msg: "replace deletes the rows of the table after INSERT INTO, and insert_query has none", Hint: "use an INSERT, or set load_mode: atomic_append"}
	}

	for field, text := range map[string]string{"before_load": c.BeforeLoad, "after_load": c.AfterLoad} {
		if text != "" && !c.Loads() {
			return &route.ConfigError{Field: field, Msg: "needs a load_mode", Hint: "set load_mode: atomic_append or replace"}
		}

		if _, err := syntax.SplitStatements(text, c.Dialect()); err != nil {
			return &route.ConfigError{Field: field, Msg: err.Error()}
		}
	}

	return nil
}

func (c *Endpoint) parseTarget() error {
	if strings.Contains(c.Table, "${partition}") {
		return &route.ConfigError{Field: "table", Msg: "doesn't take ${partition}", Hint: "remove it: all partitions can write one table"}
	}

	if route.IsTemplate(c.Table) {
		return c.parseTemplate()
	}

	if c.LookupQuery != "" {
		return c.parseLookup()
	}

	if c.InsertQuery == "" {
		if c.Table == "" {
			return &route.ConfigError{Field: "table", Msg: "is required without insert_query", Hint: "the table to write to, such as ?table=orders"}
		}

		name, err := dialect.ParseTableName(c.Table)
		if err != nil {
			return &route.ConfigError{Field: "table", Msg: err.Error()}
		}

		c.table = name
	}

	if c.Columns == "auto" {
		return c.prepareAuto()
	}

	for _, k := range []struct {
		name  string
		given bool
	}{{"key", c.Key != nil}, {"extra_column", c.ExtraColumn != ""}, {"auto_create_table", c.AutoCreateTable && c.InsertQuery != ""}, {"on_mismatch", c.OnMismatch == "fail"}} {
		if k.given {
			return &route.ConfigError{Field: k.name, Msg: "needs columns: auto", Hint: "add columns: auto"}
		}
	}

	if c.InsertQuery == "" {
		c.stmt = syntax.WholePayload(c.table, c.Dialect())
		return nil
	}

	if c.HasList() {
		return c.parseList()
	}

	stmt, err := syntax.ParseStatement(c.InsertQuery, c.Dialect())
	if err != nil {
		return &route.ConfigError{Field: "insert_query", Msg: err.Error()}
	}

	if c.BulkCopy && c.Dialect() != dialect.Postgres {
		return &route.ConfigError{Field: "bulk_copy", Msg: "needs PostgreSQL", Hint: "remove it; " + c.Dialect().String() + " gets many rows in a statement anyway"}
	}

	if c.BulkCopy && stmt.CopyTo == "" {
		return &route.ConfigError{
			Field: "bulk_copy", Msg: "needs an insert_query whose values are only tokens, and that ends after them",
			Hint: "INSERT INTO t (a, b) VALUES (${payload:a}, ${payload:b})",
		}
	}

	c.stmt = stmt
	return nil
}

func (c *Endpoint) parseList() (err error) {
	switch {
	case c.BulkCopy:
		return &route.ConfigError{Field: "bulk_copy", Msg: "cannot be combined with a list in insert_query, since COPY writes only one table", Hint: "remove bulk_copy"}
	case c.LoadMode == "replace":
		return &route.ConfigError{
			Field: "load_mode", Msg: "replace cannot be combined with a list in insert_query, since it empties only one table",
			Hint: "set load_mode: atomic_append, which can run your own statements in before_load",
		}
	}

	if c.list, err = syntax.ParseList(c.InsertQuery, c.Dialect()); err != nil {
		return &route.ConfigError{Field: "insert_query", Msg: err.Error()}
	}

	return nil
}

func (c *Endpoint) parseLookup() (err error) {
	if c.InsertQuery != "" || c.Columns != "" {
		return &route.ConfigError{Field: "lookup_query", Msg: "cannot be combined with insert_query or columns", Hint: "use two outputs"}
	}

	if c.stmt, err = syntax.ParseQuery(c.LookupQuery, c.Dialect()); err != nil {
		return &route.ConfigError{Field: "lookup_query", Msg: err.Error()}
	}

	return nil
}

func (c *Endpoint) prepareAuto() error {
	seen := map[string]bool{}
	for _, k := range c.Key {
		if k == "" || seen[k] || k == c.ExtraColumn {
			return &route.ConfigError{Field: "key", Msg: fmt.Sprintf("%q is empty, listed twice, or the extra_column", k)}
		}

		seen[k] = true
	}

	switch {
	case c.InsertQuery != "":
		return &route.ConfigError{Field: "columns", Msg: "cannot be combined with insert_query", Hint: "keep one of them"}
	case c.DeletedColumn != "" && c.DeletedColumn == c.ExtraColumn:
		return &route.ConfigError{Field: "deleted_column", Msg: "is the extra_column", Hint: "use a column of its own"}
	case c.BulkCopy && c.Key != nil:
		return &route.ConfigError{Field: "bulk_copy", Msg: "cannot be combined with key, since COPY can't update rows", Hint: "remove bulk_copy; rows with a key use COPY into a temporary table anyway"}
	}

	return nil
}

// ValidateInput checks the configuration of an input.
func (c *Endpoint) ValidateInput() []error {
	if c.Query != "" {
		return c.validateQuery()
	}

	errs := append(c.ValidateURL(), c.checkPartitions(route.Input)...)
	refuse := route.NewRefuser(&errs)
	refuse(c.CursorColumn == "" && c.SelectQuery != "", "select_query", "needs cursor_column", "name a column that only grows, such as id; "+QueryHint)
	refuse(c.CursorColumn != "" && c.DeleteAfterRead, "delete_after_read", "excludes cursor_column", "keep one of them")
	refuse(c.OrderColumn != "" && c.CursorColumn != "", "order_column", "excludes cursor_column", "keep one of them")
	refuse(c.OrderColumn != "" && !c.DeleteAfterRead, "order_column", "needs delete_after_read: true", "to keep the rows, use cursor_column")
	refuse(c.OrderColumn != "" && c.SettleDelay > 0, "settle_delay", "has no effect with order_column, which finds late rows anyway", "remove it")
	refuse(c.CursorColumn == "" && c.OrderColumn == "" && c.IsText(), "value_format", "needs cursor_column", "remove it: a queue has payloads, not rows")
	refuse(c.CursorColumn == "" && c.OrderColumn == "" && c.SourceMetadata, "source_metadata", "needs cursor_column or order_column", "remove it: a queue has no position")
	refuse(c.IsText() && c.Timestamps == "rfc3339", "timestamps", "excludes value_format: text", "keep one of them")
	refuse(c.Table == "", "table", "is missing", "the table to read, such as ?table=orders; "+QueryHint)
	refuse(strings.Contains(c.SelectQuery, "$1"), "select_query", "has a parameter", "remove LIMIT $1: cursor_column limits the rows")
	if c.Table != "" {
		name, err := dialect.ParseTableName(c.Table)
		refuse(err != nil, "table", fmt.Sprint(err), "")
		c.table = name
	}

	return errs
}

// checkPartitions refuses the key partitions where it has no effect.
func (c *Endpoint) checkPartitions(side route.Side) (errs []error) {
	refuse := route.NewRefuser(&errs)
	switch {
	case c.Partitions <= 1:
	case side != route.Input:
		refuse(true, "partitions", "is a setting of inputs", "move it to the input")
	case c.CursorColumn == "" && c.OrderColumn == "":
		refuse(true, "partitions", "needs cursor_column or order_column", "for several consumers of a queue table, set partitions on the route")
	case c.Dialect() == dialect.SQLite:
		refuse(true, "partitions", "needs PostgreSQL, MySQL or MariaDB", "remove it: only one node can read a file of SQLite")
	}

	return errs
}

// checkConversion refuses the settings for values and columns where they would have no effect.
func (c *Endpoint) checkConversion(side route.Side) []error {
	errs := c.checkEvolution(side)
	refuse := route.NewRefuser(&errs)
	refuse(c.IdentityColumns == "generate" && (side == route.Input || c.Columns == "" || c.Dialect() != dialect.Postgres), "identity_columns",
		"needs a PostgreSQL output with columns: auto", "remove it")

	decodes := c.Bytes == "hex" || c.Bytes == "base64"
	refuse(side == route.Input && decodes, "bytes", "is a setting of outputs", "move it to the output")
	refuse(side == route.Input && c.OnInexact == "round", "on_inexact", "is a setting of outputs", "move it to the output")
	refuse(side != route.Input && decodes && c.Columns == "" && c.InsertQuery == "" && c.LookupQuery == "", "bytes", "needs columns: auto or a query",
		"remove it: the whole payload is stored as it is")
	refuse(side != route.Input && c.LookupQuery != "" && c.OnInexact == "round", "on_inexact", "cannot be combined with lookup_query", "round in the query")
	refuse(side != route.Input && c.LookupQuery != "" && decodes && c.Dialect() != dialect.Postgres, "bytes", "needs PostgreSQL with lookup_query", "decode the value in the query")
	return errs
}
