// Package letters knows the table of a dlq: how a dead letter becomes a row, and how it is read and edited.
package letters
