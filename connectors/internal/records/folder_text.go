package records

import (
	"bytes"
	"strings"

	"github.com/mqbridge/mqb/internal/text/jsontext"
	"github.com/mqbridge/mqb/message"
)

// textFolders has the fields in the folders of a CSV or JSON file.
type textFolders struct {
	fields       []folderField
	cells, table *message.Table // of csv, without and with the fields
	spare        []byte         // an arena
}

// applyFolders adds the fields that records lack. Without folder_fields, it only names those of the first record.
func (r *Reader) applyFolders(b *message.Batch) {
	f := &r.folders
	if len(f.fields) == 0 || b.Len() == 0 {
		return
	}

	if !r.input.Config.FolderFields {
		if names := f.missingIn(b.Payload(0)); len(names) > 0 {
			r.logAssumption("records don't get " + strings.Join(names, ", ") + " from the names of their folders (set folder_fields: true, or ignore_folders: true)")
		}

		f.fields = nil
		return
	}

	if cells := b.Row(0).Table; cells != f.cells {
		f.cells, f.table = cells, &message.Table{Rest: cells.Rest, Columns: folderColumns(f.missingIn(b.Payload(0)))}
	}

	b.DescribeAll(f.table)
	f.spare = b.RewriteDescribed(f.spare, func(dst []byte, i int) []byte { return r.appendWithFolders(dst, b.Payload(i)) })
}

func (r *Reader) appendWithFolders(dst, payload []byte) []byte {
	object := bytes.TrimSpace(payload)
	if len(object) == 0 {
		return append(dst, payload...)
	}

	if object[0] != '{' || !jsontext.Valid(object) {
		r.noteOnce("folder_fields adds nothing to records that are not JSON objects (for CSV, set format: csv)")
		return append(dst, payload...)
	}

	dst = append(dst, bytes.TrimSpace(object[:len(object)-1])...)
	for _, field := range r.folders.fields {
		switch {
		case !lacksField(object, field.name):
		case dst[len(dst)-1] == '{':
			dst = append(dst, field.member[1:]...)
		default:
			dst = append(dst, field.member...)
		}
	}

	return append(dst, '}')
}

func (f *textFolders) missingIn(payload []byte) (names []string) {
	for _, field := range f.fields {
		if lacksField(payload, field.name) {
			names = append(names, field.name)
		}
	}

	return names
}

// lacksField reports whether a payload is an object without a name, in any letter case.
func lacksField(payload []byte, name string) bool {
	var buffer [128]byte
	members, isObject := jsontext.NewMembers(payload)
	for isObject && members.Next() {
		if bytes.EqualFold(jsontext.AppendUnescaped(buffer[:0], members.Name), []byte(name)) {
			return false
		}
	}

	return isObject
}
