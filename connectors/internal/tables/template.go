// Package tables lets one output write many tables or collections, which a template names. A filled-in name is
// one identifier, spelled as the record has it. A record with any other name is bad.
package tables

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mqbridge/mqb/connectors/destination"
	"github.com/mqbridge/mqb/route"
)

// ownPrefixes begin the names of mqb's own tables.
var ownPrefixes = []string{"mqb_", "_mqb", "__mqb"}

// CutSchema splits a template after the fixed schema that it begins with, if it has one.
func CutSchema(text string) (schema, table string) {
	head, _, _ := strings.Cut(text, "${")
	if dot := strings.LastIndexByte(head, '.'); dot > 0 {
		return text[:dot], text[dot+1:]
	}

	return "", text
}

// Compile compiles the template of a name without its schema. rule.Reserved applies in any letter case, and also
// to the text of the template: pg_${metadata:table} could become pg_class. Errors are *route.ConfigError.
func Compile(setting, text string, rule destination.Rule) (*destination.Template, error) {
	reserved, checkMore := append(rule.Reserved, ownPrefixes...), rule.Check
	rule.Reserved, rule.Forbidden = nil, rule.Forbidden+".\"`\\"
	rule.Check = func(name []byte) error {
		if err := checkName(name, reserved); err != nil || checkMore == nil {
			return err
		}

		return checkMore(name)
	}

	template, err := destination.Compile(setting, text, rule)
	if err != nil {
		return nil, &route.ConfigError{
			Field: setting, Msg: strings.TrimPrefix(err.Error(), setting+": "),
			Hint: "a template gives one name, such as copy_${metadata:postgres.table}; for several schemas, use a switch",
		}
	}

	head, _, _ := strings.Cut(text, "${")
	if err := rule.Check([]byte(head + "x" + strings.TrimPrefix(template.Fixed(), head) + "x")); err != nil {
		return nil, &route.ConfigError{Field: setting, Msg: err.Error(), Hint: "change the text around the tokens"}
	}

	return template, nil
}

func checkName(name []byte, reserved []string) error {
	if !utf8.Valid(name) || bytes.ContainsFunc(name, unicode.IsControl) || len(bytes.TrimSpace(name)) < len(name) {
		return errors.New("has a control character, invalid UTF-8, or a space at an end")
	}

	for _, prefix := range reserved {
		if len(name) >= len(prefix) && strings.EqualFold(string(name[:len(prefix)]), prefix) {
			return fmt.Errorf("begins with %q, which is reserved for the tables of mqb or the database", prefix)
		}
	}

	return nil
}

// RefuseInDLQ returns an error if a setting of a dlq is a template. A record may be bad because it lacks that very value.
func RefuseInDLQ(setting, text string) *route.ConfigError {
	if !route.IsTemplate(text) {
		return nil
	}

	return &route.ConfigError{Field: setting, Msg: "takes no template in a dlq", Hint: "use a fixed name"}
}
