package tabular

import (
	"bytes"
	"encoding/binary"
)

// The state of Tables is that of its first group, so that an Encoder can read it too. The name of the root
// field, which an Encoder ignores, lists all groups. Each has two strings: its state, which is empty for the
// first group, and its tables. A table has two strings too. A string follows its length.

// marshalGroups leaves out the groups that exceed maxStateBytes. Their next records choose a schema again.
func marshalGroups(groups []*schemaGroup) []byte {
	if len(groups) == 0 {
		return nil
	}

	first := groups[0]
	if len(first.tables) == 0 {
		return first.state
	}

	var list []byte
	for _, group := range groups {
		var state, tables []byte
		if group != first {
			state = group.state
		}

		for _, table := range group.tables {
			tables = appendString(appendString(tables, []byte(table.schema)), []byte(table.name))
		}

		switch longer := appendString(appendString(list, state), tables); {
		case len(first.state)+len(longer) <= maxStateBytes:
			list = longer
		case group == first && len(groups) == 1:
			return first.state
		case group == first:
			return marshalGroups(groups[1:])
		}
	}

	root, _ := unmarshalState(first.state) // it was read or made before
	root.name = string(list)

	return marshalState(root)
}

func unmarshalGroups(state []byte) (groups []*schemaGroup, _ error) {
	if len(state) == 0 {
		return nil, nil
	}

	root, err := unmarshalState(state)
	if err != nil || root.name == "" {
		return []*schemaGroup{{state: state}}, err
	}

	list := bytes.NewBufferString(root.name)
	for root.name = ""; list.Len() > 0; {
		group := &schemaGroup{state: readString(list)}
		for tables := bytes.NewBuffer(readString(list)); tables.Len() > 0; {
			group.tables = append(group.tables, tableName{string(readString(tables)), string(readString(tables))})
		}

		if len(group.state) == 0 {
			group.state = marshalState(root)
		}

		if _, err := unmarshalState(group.state); err != nil || len(group.tables) == 0 {
			return nil, errDamagedState
		}

		groups = append(groups, group)
	}

	return groups, nil
}

func appendString(dst, text []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

func readString(rest *bytes.Buffer) []byte {
	size, _ := binary.ReadUvarint(rest)
	return rest.Next(int(min(size, maxStateBytes)))
}
