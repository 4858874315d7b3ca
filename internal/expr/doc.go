// Package expr is the expression language of routes: filters, expressions with their functions and
// dates, templates, and the tokens in SQL. Package route gives its types public names.
package expr
