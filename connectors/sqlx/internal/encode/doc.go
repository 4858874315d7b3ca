// Package encode turns messages into rows: for COPY, as parameters, or as literals. It needs no server.
//
// JSON fields are found without package jsontext, which would check each value a second time.
package encode
