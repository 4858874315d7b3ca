// Package pgschema has a PostgreSQL schema with each kind of object, for versions 13 and later.
package pgschema

import _ "embed"

// Application is what a role with CREATE on the database and on the schema public can make. Its tables have keys and rows.
//
//go:embed application.sql
var Application string

// Administrator adds what needs a superuser.
//
//go:embed administrator.sql
var Administrator string
