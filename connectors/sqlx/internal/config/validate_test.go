package config

import (
	"strings"
	"testing"

	"github.com/mqbridge/mqb/internal/dial/tlsconfig"
	"github.com/mqbridge/mqb/route"
)

func TestValidateSaysWhatToDo(t *testing.T) {
	t.Parallel()
	const good = "INSERT INTO t (a) VALUES (${payload:a})"
	for want, cfg := range map[string]Config{
		"bulk_copy: needs PostgreSQL": {URL: "mysql://h/db", InsertQuery: good, BulkCopy: true},
		"' is never closed":           {URL: "mysql://h/db", InsertQuery: "INSERT INTO t (a, b) VALUES ('\\', ${payload:a}, ' ')"},
		"tls: a file has no":          {URL: "sqlite:///f.db", Table: "t", TLS: tlsconfig.Config{Required: true}},
		"must begin with postgres://": {URL: "oracle://h/db", Table: "t"},
		"table: is required":          {URL: "postgres://h/db"},
		"no token":                    {URL: "postgres://h/db", InsertQuery: "INSERT INTO t DEFAULT VALUES"},
		"inside quotes":               {URL: "postgres://h/db", InsertQuery: "INSERT INTO t (a, b) VALUES ('${payload:a}', ${payload:b})"},
		"use only one statement":      {URL: "postgres://h/db", InsertQuery: good + "; DROP TABLE t"},
		"bulk_copy: needs":            {URL: "postgres://h/db", InsertQuery: good + " ON CONFLICT DO NOTHING", BulkCopy: true},
		"table: public.a.b: want":     {URL: "postgres://h/db", Table: "public.a.b"},
		"key: needs columns":          {URL: "postgres://h/db", Table: "t", Key: []string{"id"}},
		"extra_column: needs":         {URL: "postgres://h/db", Table: "t", ExtraColumn: "x"},
		"auto_create_table: needs":    {URL: "postgres://h/db", InsertQuery: good, AutoCreateTable: true},
		"columns: cannot be combined": {URL: "postgres://h/db", Table: "t", InsertQuery: good, Columns: "auto"},
		"bulk_copy: cannot be":        {URL: "postgres://h/db", Table: "t", Columns: "auto", Key: []string{"id"}, BulkCopy: true},
		`key: "a" is empty`:           {URL: "postgres://h/db", Table: "t", Columns: "auto", Key: []string{"a", "a"}},
		"keep one of them":            {URL: "postgres://h/db?sslmode=disable", Table: "t", TLS: tlsconfig.Config{Required: true}},
		"tls.cert_file: missing":      {URL: "postgres://h/db", Table: "t", TLS: tlsconfig.Config{KeyFile: "k"}},
		"replace deletes the rows":    {URL: "postgres://h/db", InsertQuery: "UPDATE t SET a = ${payload:a}", LoadMode: "replace"},
		"before_load: COMMIT could":   {URL: "postgres://h/db", Table: "t", LoadMode: "replace", BeforeLoad: "DELETE FROM a; commit"},
		"after_load: needs a load":    {URL: "postgres://h/db", Table: "t", AfterLoad: "DELETE FROM a"},
		"with lookup_query":           {URL: "postgres://h/db", LookupQuery: "SELECT a FROM t WHERE a = ${payload:a}", LoadMode: "replace"},
		"postgres://u:xxxxx@h":        {URL: "postgres://u:secret@h/db?sslmode=sure", Table: "t"},
	} {
		errs := cfg.Validate(route.Output)
		if len(errs) != 1 || !strings.Contains(errs[0].Error(), want) || strings.Contains(errs[0].Error(), "secret") {
			t.Errorf("want %q: %v", want, errs)
		}
	}

	if errs := (&Config{URL: "postgresql://h/db", InsertQuery: good, BulkCopy: true}).Validate(route.Output); errs != nil {
		t.Errorf("good: %v", errs)
	}
}

func TestVersionIsRefusedWhereItCannotHold(t *testing.T) {
	t.Parallel()
	good := Config{URL: "postgres://h/db", Table: "t", Columns: "auto", Key: []string{"id"}, Version: "n"}
	if errs := good.Validate(route.Output); errs != nil {
		t.Errorf("good: %v", errs)
	}

	for want, change := range map[string]func(*Config){
		"needs columns: auto and key": func(c *Config) { c.Key = nil },
		"with insert_query":           func(c *Config) { c.Columns, c.Key, c.InsertQuery = "", nil, "INSERT INTO t VALUES (${payload:n})" },
		"is part of key":              func(c *Config) { c.Version = "ID" },
		"is the extra_column":         func(c *Config) { c.ExtraColumn = "n" },
		"with operation":              func(c *Config) { c.Operation = "op" },
		"with on_delete: mark":        func(c *Config) { c.OnDelete, c.DeletedColumn = "mark", "deleted" },
	} {
		cfg := good
		change(&cfg)
		if errs := cfg.Validate(route.Output); len(errs) != 1 || !strings.Contains(errs[0].Error(), want) {
			t.Errorf("want %q: %v", want, errs)
		}
	}

	if errs := good.Validate(route.Input); len(errs) != 1 || !strings.Contains(errs[0].Error(), "version: is a setting of outputs") {
		t.Errorf("input: %v", errs)
	}

	if good.TakesLetters(nil) == nil {
		t.Error("a dlq took a version")
	}
}
