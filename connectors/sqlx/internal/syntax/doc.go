// Package syntax reads the SQL that a route contains, without a server.
//
// SQL text is read twice. Package route finds the tokens for any output. lexer.go knows the quotes of each
// database, and a query is refused if the two disagree.
package syntax
