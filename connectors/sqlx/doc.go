// Package sqlx is the endpoint for SQL databases: PostgreSQL, MySQL, MariaDB and SQLite. As an
// output it commits rows, position and fence in one transaction (tier 1). PostgreSQL has a
// writer of its own, which uses COPY. The others share one, which writes literals.
//
// # Transactions
//
// In PostgreSQL, the fence and the COMMIT are one message, so a process can't freeze between them. The others
// send COMMIT only if the UPDATE of the record has matched one row. If the connection breaks in a commit, the
// writer reads the record first: a successor that ended the session looks like a broken network.
//
// An error rolls back the whole transaction. The writer finds the refused row by bisection, in a new
// transaction that is rolled back too. Then on_error applies to the row, and the rest is committed.
//
// A load (load_mode) keeps one transaction open until the input ends, with a savepoint for each group of rows.
// Only its last step has the gate, the fence and the COMMIT.
//
// After a queue, a transaction first inserts the ids of its messages into the inbox, sorted so that two
// consumers can't deadlock. If some exist, it is rolled back and their rows are left out. All partitions of an
// output share the ids, because another one may get the message.
//
// # Tables as queues
//
// An input with order_column has one batch in flight, and its position lists the keys of that batch. A run
// deletes the rows of the stored position before it reads, so a crash between commit and delete repeats
// nothing.
//
// # Parsers
//
// SQL text is read twice. Package route finds the tokens for any output. lexer.go knows the quotes of each
// database, and a query is refused if the two disagree. JSON fields are found without package jsontext, which
// would check each value a second time.
package sqlx
