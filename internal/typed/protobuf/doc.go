// Package protobuf converts between Protobuf messages and the JSON of package typed.
//
// A library compiles schemas. The codec is ours, since dynamicpb and protojson allocate for each value,
// and vary their output on purpose.
//
// Schemas follow the rules of Confluent's Java client, which are fewer than those of protoc. For example,
// options need no import, JSON names may collide, and a field of proto3 may have a default.
//
// # Types
//
// Fields have their names from the .proto file, and all of them appear. Extensions are named [package.name].
//
//	Protobuf                        JSON                                Column
//	integers                        an exact number                     integer
//	bool, string                    the same                            boolean, text
//	float, double                   1.5, "NaN"                          float
//	bytes                           base64                              bytes
//	enum                            "PAID", or "7" without a name       text
//	message, group, repeated        object, array                       struct, list
//	map                             an object, sorted by key            map
//	Timestamp                       "2024-01-31T12:00:00Z"              timestamp with time zone (ns)
//	Duration                        "01:00:00.5"                        interval
//	wrappers such as Int64Value     the value                           nullable
//	Struct, Value, ListValue        any JSON                            json
//	Any                             "@type", and the fields or "value"  json
//	Any of an unknown type          "@type" and "@bytes"                json
//	google.type.Date, TimeOfDay     "2024-01-31", "12:00:00"            date, time
//	confluent.type.Decimal          "1.50"                              decimal
//
// Other types of google.type, such as Money and DateTime, are objects with all their fields.
//
// An unset message, optional field or member of a oneof is null, even with a proto2 default. Other unset
// fields are 0, "", false or empty. A field with the wrong wire type makes a bad record, and so does a 64-bit
// number in a 32-bit field.
//
// Encoding null leaves a field unset. Encoding also accepts lowerCamelCase names, quoted numbers, and
// durations such as "1.5s".
package protobuf
