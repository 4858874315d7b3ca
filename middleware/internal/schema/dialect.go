package schema

import (
	"maps"
	"slices"
	"strings"
)

// dialectSchema converts a schema of mq-bridge to standard JSON schema. nullable: true
// becomes the type null, and all media types for JSON become application/json.
// If final is set, the result describes the converted record: strings with JSON content
// have the schema of their content.
func dialectSchema(schema any, final bool) any {
	root, _ := schema.(map[string]any)
	draft, _ := root["$schema"].(string)
	return schemaConverter{final: final, isDraft4: strings.Contains(draft, "draft-04")}.convertSchema(schema)
}

type schemaConverter struct{ final, isDraft4 bool }

func (c schemaConverter) convertSchema(schema any) any {
	m, ok := schema.(map[string]any)
	if !ok {
		return schema
	}

	media, _ := m["contentMediaType"].(string)
	if _, encoded := m["contentEncoding"]; isJSONMedia(media) && !encoded {
		if !c.final {
			m = maps.Clone(m)
			m["contentMediaType"] = jsonContent
		} else if content, ok := m["contentSchema"]; ok {
			content = c.convertSchema(content)
			if keywords, ok := content.(map[string]any); ok && (isNullable(m) || m["type"] == nil) {
				allowNull(keywords)
			}

			return content
		} else {
			return true
		}
	}

	out := make(map[string]any, len(m))
	for keyword, v := range m {
		switch keyword {
		case "examples": // no effect, and often not the list that it must be
		case "$schema": // other dialects, such as that of OpenAPI, would have to be downloaded
			if draft, _ := v.(string); strings.Contains(draft, "//json-schema.org/") {
				out[keyword] = v
			}
		case "enum", "const", "default", "nullable":
			out[keyword] = v
		case "properties", "patternProperties", "$defs", "definitions", "dependentSchemas", "dependencies":
			out[keyword] = v
			if schemas, ok := v.(map[string]any); ok {
				out[keyword] = c.convertEach(schemas)
			}
		default:
			if list, ok := v.([]any); ok {
				schemas := make([]any, len(list))
				for i, x := range list {
					schemas[i] = c.convertSchema(x)
				}

				out[keyword] = schemas
				continue
			}

			out[keyword] = c.convertSchema(v)
		}
	}

	if isNullable(out) {
		allowNull(out)
	}

	if !c.isDraft4 {
		convertLimit(out, "minimum", "exclusiveMinimum")
		convertLimit(out, "maximum", "exclusiveMaximum")
	}

	delete(out, "nullable")
	return out
}

// convertLimit turns {minimum: 0, exclusiveMinimum: true} of OpenAPI 3.0 into {exclusiveMinimum: 0}.
func convertLimit(schema map[string]any, limit, exclusive string) {
	if schema[exclusive] == true && schema[limit] != nil {
		schema[exclusive] = schema[limit]
	} else if schema[exclusive] == false {
		delete(schema, exclusive)
	}
}

func (c schemaConverter) convertEach(schemas map[string]any) map[string]any {
	out := make(map[string]any, len(schemas))
	for name, x := range schemas {
		out[name] = c.convertSchema(x)
	}

	return out
}

func isNullable(schema map[string]any) bool {
	types, _ := schema["type"].([]any)
	return schema["nullable"] == true || slices.Contains(types, any("null"))
}

func allowNull(schema map[string]any) {
	switch types := schema["type"].(type) {
	case nil: // so that a default doesn't replace null
		schema["type"] = []any{"null", "boolean", "number", "string", "array", "object"}
	case string:
		if types != "null" {
			schema["type"] = []any{types, "null"}
		}
	case []any:
		if !slices.Contains(types, any("null")) {
			schema["type"] = append(slices.Clone(types), "null")
		}
	}

	if values, ok := schema["enum"].([]any); ok && !slices.Contains(values, nil) {
		schema["enum"] = append(slices.Clone(values), nil)
	}
}

// isJSONMedia accepts all media types for JSON, for example
// application/vnd.acme.order+json; charset=utf-8.
func isJSONMedia(media string) bool {
	base, _, _ := strings.Cut(strings.ToLower(media), ";")
	base = strings.TrimSpace(base)
	return base == jsonContent || base == "text/json" || strings.HasSuffix(base, "+json")
}
