package records

import (
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/internal/folders"
	"github.com/mqbridge/mqb/internal/jsontext"
	"github.com/mqbridge/mqb/message"
)

// folderFields are the fields that a file has only in the names of its folders, such as day=2026-12-25/.
// Spark, Hive and pyarrow leave them out of the files.
type folderFields struct {
	table   *message.Table // of the file, with these fields
	names   []string
	members []byte // ,"day":"2026-12-25"
}

func newFolderFields(filePath string, table *message.Table) folderFields {
	fields := folderFields{table: table}
	if table == nil {
		return fields
	}

	values := map[string]string{}
	for folder := range strings.SplitSeq(path.Dir(filePath), "/") {
		name, value, ok := strings.Cut(folder, "=")
		name = unescapeFolder(name)
		hasName := func(column message.Column) bool { return strings.EqualFold(column.Name, name) }
		if !ok || name == "" || slices.ContainsFunc(table.Columns, hasName) {
			continue
		}

		if !slices.Contains(fields.names, name) {
			fields.names = append(fields.names, name)
		}

		values[name] = value
	}

	if len(values) == 0 {
		return fields
	}

	fields.table = &message.Table{System: table.System, Schema: table.Schema, Name: table.Name, Columns: slices.Clone(table.Columns)}
	for _, name := range fields.names {
		fields.table.Columns = append(fields.table.Columns, message.Column{Name: name, Type: message.TypeText, Nullable: true})
		fields.members = append(jsontext.AppendString(append(fields.members, ','), []byte(name)), ':')
		if values[name] == folders.NullValue {
			fields.members = append(fields.members, "null"...)
		} else {
			fields.members = jsontext.AppendString(fields.members, []byte(unescapeFolder(values[name])))
		}
	}

	return fields
}

// unescapeFolder decodes percent signs. Bytes that aren't UTF-8 stay escaped.
func unescapeFolder(text string) string {
	if plain, err := url.PathUnescape(text); err == nil {
		text = plain
	}

	if !utf8.ValidString(text) {
		return url.PathEscape(text)
	}

	return text
}

// appendTo adds the fields to the JSON object dst[start:].
func (f *folderFields) appendTo(dst []byte, start int) []byte {
	members := f.members
	if len(members) == 0 {
		return dst
	}

	if len(dst)-start == len("{}") {
		members = members[1:]
	}

	return append(append(dst[:len(dst)-1], members...), '}')
}

// describe returns a note for the user, or "" if there are no such fields.
func (f *folderFields) describe() string {
	if len(f.names) == 0 {
		return ""
	}

	return "records get " + strings.Join(f.names, ", ") + " from the names of their folders (ignore_folders: true turns this off)"
}
