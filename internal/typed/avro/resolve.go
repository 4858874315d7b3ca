package avro

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mqbridge/mqb/internal/typed/fields"
)

// readerField says where a field of the reader's record gets its value.
type readerField struct {
	*field
	plan        *node
	writerIndex int // -1 for the default
}

// maxResolvedTypes bounds the plan, since each type of the writer might meet each type of the reader.
const maxResolvedTypes = 500_000

type resolver struct {
	records map[[2]*node]*node
	types   int
}

// resolve returns a plan that decodes the writer's data as the reader's type. As in the specification, a
// branch or a symbol that the reader lacks refuses only the values that use it.
func resolve(writer, reader *Schema) (*node, error) {
	if writer == reader || writer.text == reader.text && !writer.hasReferences && !reader.hasReferences {
		return reader.root, nil
	}

	r := resolver{records: map[[2]*node]*node{}}
	plan, err := r.resolveType(writer.root, reader.root)
	if r.types > maxResolvedTypes {
		err = errTooManyTypes
	}

	if err != nil {
		return nil, fmt.Errorf("the reader's schema doesn't match the writer's: %w", err)
	}

	return plan, nil
}

var errTooManyTypes = fmt.Errorf("they combine to more than %d types", maxResolvedTypes)

func (r *resolver) resolveType(writer, reader *node) (plan *node, err error) {
	if r.types += 1 + len(writer.symbols); r.types > maxResolvedTypes {
		return nil, errTooManyTypes
	}

	if writer.kind == kindUnion {
		return r.resolveBranches(writer, reader)
	}

	match := bestMatch(writer, reader)
	if match == nil {
		return nil, fmt.Errorf("%s can't be read as %s", writer.column.Native, reader.column.Native)
	}

	if plan, err = r.resolveMatch(writer, match); err != nil || reader.notedBranches == nil {
		return plan, err
	}

	if noted := *reader.notedBranches[slices.Index(reader.branches, match)]; noted.kind == kindNoted {
		noted.element, noted.isEmpty = plan, plan.isEmpty
		return &noted, nil
	}

	return plan, nil
}

func (r *resolver) resolveMatch(writer, match *node) (plan *node, err error) {
	switch {
	case writer.kind == kindRecord:
		return r.resolveRecord(writer, match)
	case writer.kind == kindEnum:
		return resolveEnum(writer, match), nil
	case writer.element != nil:
		plan = new(*writer)
		plan.element, err = r.resolveType(writer.element, match.element)

		return plan, err
	case writer.kind != writer.base && match.kind != match.base:
		// The writer's unit or scale gives the number its meaning.
		return writer, nil
	case writer.base != match.base && (match.base == kindFloat || match.base == kindDouble):
		return &node{kind: kindPromoted, base: writer.base, column: match.column}, nil
	}

	return match, nil
}

func (r *resolver) resolveBranches(writer, reader *node) (*node, error) {
	plan := &node{kind: kindUnion, base: kindUnion, column: writer.column}
	failures := 0

	for _, branch := range writer.branches {
		resolved, err := r.resolveType(branch, reader)
		if err != nil {
			if failures++; failures == len(writer.branches) {
				return nil, err
			}

			resolved = newMismatch(err)
		}

		plan.branches = append(plan.branches, resolved)
	}

	return plan, nil
}

// newMismatch keeps only the text of err, since package fields would change it for each message.
func newMismatch(err error) *node {
	return &node{kind: kindMismatch, mismatch: errors.New(err.Error())}
}

// bestMatch returns the reader's type or its branch for a writer's type, or nil.
func bestMatch(writer, reader *node) *node {
	choices := []*node{reader}
	if reader.kind == kindUnion {
		choices = reader.branches
	}

	var best *node
	for _, choice := range choices {
		switch {
		case !matchesBase(writer, choice) || !keepsMeaning(writer, choice):
		case choice.base == writer.base && choice.name == writer.name:
			return choice
		case best == nil || best.base == kindFloat: // any other promotion keeps more digits
			best = choice
		}
	}

	return best
}

func matchesBase(writer, reader *node) bool {
	switch writer.base {
	case kindInt, kindLong, kindFloat:
		return writer.base <= reader.base && reader.base <= kindDouble
	case kindBytes, kindString:
		return reader.base == kindBytes || reader.base == kindString
	}

	_, writerName := splitName(writer.name)
	isWriter := func(full string) bool {
		_, name := splitName(full)
		return name == writerName || writerName == "" // as in Java
	}

	return writer.base == reader.base && writer.size == reader.size && (isWriter(reader.name) || slices.ContainsFunc(reader.aliases, isWriter))
}

// keepsMeaning reports whether the reader's logical type holds the values of the writer's. Adding or
// removing a logical type is the reader's choice.
func keepsMeaning(writer, reader *node) bool {
	switch {
	case writer.base == kindRecord:
		return writer.kind == reader.kind
	case writer.column.HasUnit() && reader.column.HasUnit():
		return writer.column.Unit == reader.column.Unit
	case writer.kind == writer.base || reader.kind == reader.base:
		return true
	case writer.kind == kindDecimal && reader.kind == kindDecimal:
		return writer.column.Scale == reader.column.Scale && (reader.column.Size == 0 || writer.column.Size <= reader.column.Size)
	}

	return writer.kind == reader.kind && writer.column.Scale <= reader.column.Scale
}

func resolveEnum(writer, reader *node) *node {
	plan := *writer
	plan.symbols = make([]string, len(writer.symbols))

	for i, symbol := range writer.column.Labels {
		index, ok := reader.indexes[symbol]
		if !ok && reader.defaultSymbol != nil {
			index, ok = reader.indexes[*reader.defaultSymbol]
		}

		if ok {
			plan.symbols[i] = reader.symbols[index]
		}
	}

	return &plan
}

func (r *resolver) resolveRecord(writer, reader *node) (*node, error) {
	pair := [2]*node{writer, reader}
	if known := r.records[pair]; known != nil {
		return known, known.mismatch
	}

	plan := &node{kind: kindResolvedRecord, base: kindRecord, fields: writer.fields, isEmpty: writer.isEmpty}
	r.records[pair] = plan
	r.types += len(reader.fields)

	for i := range reader.fields {
		f := &reader.fields[i]
		resolved := readerField{field: f, plan: f.node, writerIndex: findField(writer, f)}

		var err error
		if resolved.writerIndex >= 0 {
			resolved.plan, err = r.resolveType(writer.fields[resolved.writerIndex].node, f.node)
		} else if !f.hasDefault {
			err = errors.New("the writer's schema lacks it (give it a valid default)")
		}

		if err != nil {
			err = fields.InField(f.name, err)
			*plan = *newMismatch(err) // recursive types may already point to it

			return nil, err
		}

		plan.readerFields = append(plan.readerFields, resolved)
	}

	return plan, nil
}

// findField returns the index of the writer's field for a reader's field, or -1. Only the reader's aliases count.
func findField(writer *node, wanted *field) int {
	for _, name := range append([]string{wanted.avroName}, wanted.aliases...) {
		if index, ok := writer.indexes[name]; ok && writer.fields[index].avroName == name {
			return index
		}
	}

	return -1
}
