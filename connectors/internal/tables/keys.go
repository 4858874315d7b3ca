package tables

import (
	"slices"

	"github.com/mqbridge/mqb/route"
)

// partsOf returns the values of a record that the name of its table is made of.
func partsOf(table string) []route.KeyPart {
	template, err := route.CompileTemplate(table)
	if err != nil {
		return nil
	}

	return route.KeyPartsOf(template.Tokens())
}

// KeyParts returns all values that identify a row: those of its table, and those of the setting key.
func KeyParts(table string, key []string) []route.KeyPart {
	parts := partsOf(table)
	if IsAutoKey(key) && route.IsTemplate(table) {
		return append(parts, route.WholePayload())
	}

	for _, field := range key {
		parts = append(parts, route.KeyPart{Namespace: "payload", Name: field})
	}

	return parts
}

// Remarks warns an output with a key of a table that depends on a field.
func Remarks(setting, table string) []string {
	if !slices.ContainsFunc(partsOf(table), func(part route.KeyPart) bool { return part.Namespace == "payload" }) {
		return nil
	}

	return []string{setting + " depends on a field: if its value changes for a key, the old row stays, and a delete without it is a bad record (to move rows, use a switch)"}
}
