package pgschema

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/mqbridge/mqb/internal/db/postgres"
)

const (
	quotedName = `(?:"[^"]*")+`
	quotedText = `(?:'[^']*')+`
)

var (
	quotedToken = regexp.MustCompile(quotedName + `|` + quotedText)
	// reference is a name with its schema, or a text with the cast that makes it such a name.
	reference = regexp.MustCompile(quotedName + `(?:\.` + quotedName + `)?|` + quotedText + `(?:::"reg[a-z]+")?`)
)

// unquote removes the quotes that a reader doesn't need. The result is not SQL, since a name may be a keyword.
func unquote(sql string) string {
	return quotedToken.ReplaceAllStringFunc(sql, func(token string) string {
		if name := token[1 : len(token)-1]; token[0] == '"' && name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789_") == "" {
			return name
		}

		return token
	})
}

// replaceNames replaces qualified names in SQL that the server has written. Texts that only look like one stay.
func replaceNames(sql string, names map[string]string) string {
	return reference.ReplaceAllStringFunc(sql, func(token string) string {
		if end := strings.LastIndexByte(token, '\''); token[0] == '\'' && end < len(token)-1 {
			return postgres.QuoteText(replaceNames(strings.ReplaceAll(token[1:end], "''", "'"), names)) + token[end+1:]
		}

		return cmp.Or(names[token], token)
	})
}
