// Package tested names the servers that several connectors are tested against.
package tested

// The versions are those of test/harness.
const (
	Postgres   = "PostgreSQL 15 and 18"
	MySQL      = "MySQL 9.6 and MariaDB 10.11"
	ClickHouse = "the engine of ClickHouse 26.12 (chdb), behind a stand-in for its HTTP interface"
)
