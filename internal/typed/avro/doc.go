// Package avro converts between Avro and the JSON of package typed, for single messages and for container
// files.
//
// Schemas and codecs are ours. Libraries allocate for each value, and refuse schemas that Java accepts: with
// comments, any names, invalid defaults or logical types, and types that are used before their definition.
//
// # Types
//
//	Avro                            JSON                        Column
//	boolean, int, long, string      the same                    boolean, integer, text
//	float, double                   1.5, "NaN"                  float
//	bytes, fixed                    base64                      bytes
//	enum, uuid                      a string                    enum, uuid
//	decimal, big-decimal            "1.50"                      decimal
//	date, time-*                    "2024-01-31", "12:00:00.5"  date, time
//	timestamp-*                     "2024-01-31T12:00:00Z"      timestamp with time zone
//	local-timestamp-*               "2024-01-31T12:00:00"       timestamp
//	duration                        "2 mons 3 days 04:05:06"    interval
//	record, map, array              object, array               struct, map, list
//	a union of null and one type    the value                   nullable
//	other unions, recursive types   the value                   json
//	string with "sqlType": "JSON"   its content                 json
//
// The connect.name of Kafka Connect and Debezium counts for decimals, dates, times, timestamps, UUIDs and JSON.
// Other annotations leave the base type. A number then keeps its message.Unit, as for Debezium's MicroDuration,
// Spark's intervals, or a date on a long. Debezium's Bits are bytes, which a column of bits reads in their order.
// Files in Spark's legacy calendar follow package sparkcalendar.
//
// The greatest date or timestamp means "infinity", and its negative
// "-infinity". Other programs may refuse these two.
//
// # Encoding
//
// A missing field gets its default, or else null if it allows that. An invalid default counts as none, and
// aliases are accepted. A union takes the branch that keeps the value best: 5 is a long, 5.0 a double, and "5"
// a string. Without other knowledge, the first of two records with the same fields is taken, and string comes
// before bytes.
//
// If a union has several branches with one kind of JSON, a decoder names the branch in the metadata
// mqb.src.avro.branch, or mqb.src.avro.branch.order.event for a field. Keys have key_branch instead. An encoder
// takes that branch. It refuses a value that a step has moved, or changed inside an array or a map, if another
// branch of the message fits as well. The same metadata without mqb.src. lets a route choose the branch.
//
// A reader's schema follows Avro's rules of resolution, but never changes a value: a long that the reader's
// double can't hold is a bad record. A time may get a finer unit, and a decimal more digits before its point.
//
// In a derived schema, all fields are optional, and the keys of maps are strings. An unsigned 64-bit integer
// becomes decimal(20,0), and a time in nanoseconds Debezium's NanoTime. Enums, intervals and decimals without
// a precision become strings.
package avro
