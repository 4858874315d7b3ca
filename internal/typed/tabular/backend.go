package tabular

import (
	"io"
	"math"

	"github.com/mqbridge/mqb/message"
)

// Backend writes sets of files in one format. All of its errors are final.
type Backend interface {
	// Begin starts a set. All columns are nullable, except for the keys of maps. Structs, lists and maps
	// have Nested. A column of TypeUnknown has only nulls.
	Begin(columns []message.Column) error
	// AddFile adds a file to the set. Files count from 0.
	AddFile(w io.Writer)
	// Append adds a record, which is valid only during the call.
	Append(file int, record *Record) error
	// End completes the files. A file without records gets no bytes.
	End() error
	// Discard gives up the set, if there is one, and ends all goroutines.
	Discard()
}

// Record has the converted values of one payload.
type Record struct {
	values []Value
	data   []byte
}

// Value is a value in a Record. Scalars are stored as in scalar.Value.
type Value struct {
	// Int is also the length of a list or a map.
	Int int64
	// IsSet is false for NULL.
	IsSet bool

	start uint32 // of the bytes in data, or the index of the first field or element
	end   uint32 // of the bytes
	next  uint32 // the index of the next element, or 0
}

// Float returns the value of a Float.
func (v *Value) Float() float64 { return math.Float64frombits(uint64(v.Int)) }

// Root returns the struct whose fields are the columns.
func (r *Record) Root() *Value { return &r.values[0] }

// Field returns a field of a struct that is set. The entry of a map has the fields key and value.
func (r *Record) Field(parent *Value, index int) *Value { return &r.values[int(parent.start)+index] }

// First returns the first element of a list or entry of a map, or nil.
func (r *Record) First(list *Value) *Value { return r.element(list.start) }

// Next returns the element or entry after another one, or nil.
func (r *Record) Next(element *Value) *Value { return r.element(element.next) }

// Bytes returns the bytes of a scalar.
func (r *Record) Bytes(value *Value) []byte { return r.data[value.start:value.end] }

func (r *Record) element(index uint32) *Value {
	if index == 0 {
		return nil
	}

	return &r.values[index]
}

// addNulls adds values, and returns the index of the first one.
func (r *Record) addNulls(count int) uint32 {
	first := len(r.values)
	r.values = append(r.values, make([]Value, count)...)

	return uint32(first)
}

// addElement adds a null to a list, after the element last, which is 0 in an empty list.
func (r *Record) addElement(list, last uint32) uint32 {
	added := r.addNulls(1)
	if last == 0 {
		r.values[list].start = added
	} else {
		r.values[last].next = added
	}

	r.values[list].Int++

	return added
}
