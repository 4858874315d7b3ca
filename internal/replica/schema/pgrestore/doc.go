// Package pgrestore gives the target of a sync the whole schema of its PostgreSQL source.
//
// A sync follows into bare tables. At the handover, package pgschema says what differs, and pg_dump says how to create it:
//
//   - A missing object is created from its entries in the dump.
//   - An object is altered if one statement removes the difference, such as an owner or a default.
//   - Any other is stale. It is dropped with all that depends on it, and then counts as missing.
//   - A stale table is replaced: one transaction creates the new one, moves the rows, and adds the key.
//   - An object that only the target has is stale if it came from the source. Otherwise it is the user's. Then it stays,
//     and so does all that it depends on. No object is dropped with CASCADE.
//
// Each step is a transaction, and each plan begins with the catalogs, so a crash needs no recovery. The sync must be able
// to follow after any early step. So stale keys and types only lose their names, until their successors are there.
package pgrestore
