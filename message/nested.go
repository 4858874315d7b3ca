package message

// Nested describes the inside of a column of TypeJSON, if its source has a schema for it. An output that
// ignores it stores the JSON value. A list of scalars is a TypeArray instead.
type Nested struct {
	Kind NestedKind
	// Fields are the members of a NestedStruct, in their order.
	Fields []Column
	// Key describes the keys of a NestedMap. A key that isn't a string has its JSON text in quotes.
	Key *Column
	// Element describes the elements of a NestedList, or the values of a NestedMap.
	Element *Column
}

// NestedKind is the kind of a nested value.
type NestedKind uint8

// The kinds. Each comment gives the value in a payload.
const (
	NestedStruct NestedKind = iota // {"city": "Oslo", "zip": 150}
	NestedList                     // [{"n": 1}, {"n": 2}], or [[1], [2, 3]]
	NestedMap                      // {"a": 1, "b": 2}
)
