package records

import (
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/internal/folders"
	"github.com/mqbridge/mqb/internal/text/jsontext"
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

	for _, field := range parseFolders(filePath) {
		if !slices.ContainsFunc(table.Columns, func(column message.Column) bool { return strings.EqualFold(column.Name, field.name) }) {
			fields.names, fields.members = append(fields.names, field.name), append(fields.members, field.member...)
		}
	}

	if len(fields.names) > 0 {
		fields.table = &message.Table{System: table.System, Schema: table.Schema, Name: table.Name, Columns: slices.Concat(table.Columns, folderColumns(fields.names))}
	}

	return fields
}

type folderField struct {
	name   string
	member []byte // ,"day":"2026-12-25"
}

// parseFolders returns the fields in a path. If a name repeats, the inner folder has its value.
func parseFolders(filePath string) (fields []folderField) {
	for folder := range strings.SplitSeq(path.Dir(filePath), "/") {
		name, value, ok := strings.Cut(folder, "=")
		if name = unescapeFolder(name); !ok || name == "" {
			continue
		}

		member := append(jsontext.AppendString([]byte(","), []byte(name)), ':')
		if value == folders.NullValue {
			member = append(member, "null"...)
		} else {
			member = jsontext.AppendString(member, []byte(unescapeFolder(value)))
		}

		if i := slices.IndexFunc(fields, func(field folderField) bool { return field.name == name }); i >= 0 {
			fields[i].member = member
		} else {
			fields = append(fields, folderField{name, member})
		}
	}

	return fields
}

func folderColumns(names []string) (columns []message.Column) {
	for _, name := range names {
		columns = append(columns, message.Column{Name: name, Type: message.TypeText, Nullable: true})
	}

	return columns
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
