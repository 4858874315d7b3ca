package route

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mqbridge/mqb/internal/lib/lists"
)

// SchemaDialect is the version of JSON schema that Schema uses.
const SchemaDialect = "https://json-schema.org/draft/2020-12/schema"

// Schema returns a JSON schema for configuration files. It uses the same types and tags
// as the decoder and the documentation. It does not cover rules across keys, and bounds
// of values with a unit. Use encoding/json to encode it.
func Schema(types Types) map[string]any {
	s := schemaMaker{types: types, defs: map[string]any{}}
	s.defs["variable"] = object{
		"type": "string", "pattern": `\$\{[A-Za-z_][A-Za-z0-9_]*(:-|\})`,
		"description": "A variable of the environment, ${NAME} or ${NAME:-default}, filled in when the file is loaded.",
	}
	s.defs["input"], s.defs["output"] = s.endpointSchema(Input), s.endpointSchema(Output)
	route := s.fieldsSchema(reflect.TypeFor[routeKeys]())
	properties := route["properties"].(object)
	for _, key := range reservedNames(tuningRouteKeys) {
		properties[key] = object{"description": "Has no effect."}
	}

	properties["input"] = object{"$ref": "#/$defs/input", "description": "Where records come from."}
	properties["output"] = object{"$ref": "#/$defs/output", "description": "Where they go. Without one they are discarded."}
	properties[handlerKey] = s.handlerSchema()
	route["required"] = []any{"input"}
	s.defs["route"] = route
	s.defs["routes"] = object{
		"type": "object", "minProperties": 1, "additionalProperties": object{"$ref": "#/$defs/route"},
		"propertyNames": object{"minLength": 1, "maxLength": MaxNameBytes},
	}
	looksLikeRoute := object{"type": "object", "anyOf": []any{object{"required": []any{"input"}}, object{"required": []any{"output"}}}}
	application := object{}
	for _, key := range applicationKeys {
		application[key] = true
	}

	tests := object{"type": "array", "description": "Sample records and their results, for mqbctl test."}
	testsOrRoute := object{testsKey: object{"anyOf": []any{tests, object{"$ref": "#/$defs/route"}}}}
	named := object{
		"properties": mergeSchemas(application, testsOrRoute), "additionalProperties": object{"$ref": "#/$defs/route"},
		"propertyNames": object{"minLength": 1, "maxLength": MaxNameBytes},
		"not":           object{"propertyNames": object{"enum": anyList(missingNames(applicationKeys, []string{"consumers"}))}},
	}
	under := object{
		"properties":           mergeSchemas(application, object{"routes": object{"$ref": "#/$defs/routes"}}),
		"additionalProperties": object{"not": looksLikeRoute},
	}
	bare := mergeSchemas(route, object{"properties": mergeSchemas(mergeSchemas(application, properties), object{testsKey: tests})})
	return object{
		"$schema": SchemaDialect, "title": "mqb", "description": "Routes of mqb: a map under routes:, the same map at top level, or one bare route.",
		"$defs": s.defs, "type": "object",
		"if": object{"required": []any{"routes"}}, "then": under,
		"else": object{"if": looksLikeRoute, "then": bare, "else": named},
	}
}

type object = map[string]any

// withUnderscores adds at_least_once to at-least-once.
func withUnderscores(words []string) []string {
	out := slices.Clone(words)
	for _, w := range words {
		if strings.Contains(w, "-") {
			out = append(out, strings.ReplaceAll(w, "-", "_"))
		}
	}

	return out
}

func anyList(words []string) []any {
	return lists.Map(words, func(w string) any { return w })
}

func mergeSchemas(a, b object) object {
	out := make(object, len(a)+len(b))
	maps.Copy(out, a)
	maps.Copy(out, b)
	return out
}

type schemaMaker struct {
	types Types
	defs  object
}

// text is the schema of a config that is a single value.
var text = object{"type": []any{"string", "number", "boolean"}}

// endpointSchema describes one side of a route.
func (s schemaMaker) endpointSchema(side Side) object {
	list := s.middlewaresSchema(side)
	properties := object{
		stepsKey:       mergeSchemas(list, object{"description": "What happens to each record, from first to last."}),
		middlewaresKey: mergeSchemas(list, object{"description": "Like steps, but from last to first."}),
		"ref":          object{"type": "string", "description": "The name of an endpoint under publishers."},
	}
	one, bare := []any{object{"required": []any{"ref"}}}, []any(nil)
	for _, name := range s.types.EndpointNames() {
		t, _ := s.types.Endpoint(name)
		if side == Input && t.Source == nil || side == Output && t.Sink == nil {
			continue
		}

		def := string(side) + "." + name
		config, empty := s.configSchema(t.NewConfig())
		allowHarmless(config, t.Reserved)
		if side == Input {
			s.liftStore(config)
		}

		s.defs[def] = config
		properties[name] = object{"$ref": "#/$defs/" + def}
		one = append(one, object{"required": []any{name}})
		if empty {
			bare = append(bare, name)
		}
	}

	if side == Output {
		properties["name"] = object{"type": "string", "description": "The name of this output among several."}
	}

	bothLists := object{"required": []any{stepsKey, middlewaresKey}}
	forms := []any{object{"type": "object", "properties": properties, "additionalProperties": false, "oneOf": one, "not": bothLists}}
	if len(bare) > 0 {
		forms = append(forms, object{"enum": bare})
	}

	if side == Output {
		forms = append(forms, object{"type": "null"}, object{"type": "object", "maxProperties": 0})
	}

	return object{"anyOf": forms}
}

// allowHarmless allows unsupported keys with values that have no effect.
func allowHarmless(config object, reserved []string) {
	forms := []any{config}
	if any, ok := config["anyOf"].([]any); ok {
		forms = any
	}

	for _, r := range reserved {
		name, harmless := reservedKey(r)
		values := []any{nil}
		for _, text := range harmless {
			var v any = text
			_ = json.Unmarshal([]byte(text), &v)
			values = append(values, v)
		}

		property := object{"enum": values, "description": "Not supported yet."}
		if isIgnored(r) {
			property = object{"description": "Has no effect."}
		}

		for _, f := range forms {
			if p, ok := f.(object)["properties"].(object); ok {
				p[name] = property
			}
		}
	}
}

// liftStore allows checkpoint_store on an input. The decoder moves it to the route.
func (s schemaMaker) liftStore(config object) {
	forms := []any{config}
	if any, ok := config["anyOf"].([]any); ok {
		forms = any
	}

	for _, f := range forms {
		if p, ok := f.(object)["properties"].(object); ok {
			p["checkpoint_store"] = object{"type": []any{"string", "null"}, "description": "The route's checkpoint_store."}
		}
	}
}

func (s schemaMaker) middlewaresSchema(side Side) object {
	properties := object{}
	var bare []any
	for _, name := range s.types.MiddlewareNames() {
		t, _ := s.types.Middleware(name)
		if side == Input && !t.Input || side == Output && !t.Output {
			continue
		}

		config, empty := s.configSchema(t.NewConfig())
		allowHarmless(config, t.Reserved)
		s.defs["middleware."+name] = config
		properties[name] = object{"$ref": "#/$defs/middleware." + name}
		if empty {
			bare = append(bare, name)
		}
	}

	forms := []any{object{"type": "object", "properties": properties, "additionalProperties": false, "minProperties": 1, "maxProperties": 1}}
	if len(bare) > 0 {
		forms = append(forms, object{"enum": bare})
	}

	item := object{"anyOf": forms}
	return object{"type": []any{"array", "object", "null"}, "items": item, "propertyNames": object{"pattern": "^[0-9]+$"}, "additionalProperties": item}
}

// configSchema describes the value of an endpoint or a middleware. empty is true if
// there must be none.
func (s schemaMaker) configSchema(config any) (schema object, empty bool) {
	if _, ok := config.(InputWrapper); ok {
		return mergeSchemas(object{"$ref": "#/$defs/input"}, s.summarySchema(config)), false
	}

	t := reflect.TypeOf(config).Elem()
	_, scalar := config.(ScalarConfig)
	if t.Kind() == reflect.Slice {
		return mergeSchemas(s.valueSchema(t, "", field{min: "1"}), s.summarySchema(config)), false
	}

	if t.Kind() != reflect.Struct || scalar && len(fieldsOf(t)) == 0 {
		return mergeSchemas(text, s.summarySchema(config)), false
	}

	if isFreeMapping(t) {
		return mergeSchemas(object{"type": "object", "minProperties": 1}, s.summarySchema(config)), false
	}

	fields := s.fieldsSchema(t)
	empty = fields["required"] == nil && fields["allOf"] == nil
	forms := []any{fields}
	if scalar {
		forms = append(forms, text)
	}

	if f, ok := shortField(t); ok {
		forms = append(forms, s.valueSchema(f.typ, f.name, f))
	}

	if empty {
		forms = append(forms, object{"type": "null"})
	}

	if len(forms) == 1 {
		return mergeSchemas(fields, s.summarySchema(config)), empty
	}

	return mergeSchemas(object{"anyOf": forms}, s.summarySchema(config)), empty
}

func (schemaMaker) summarySchema(config any) object {
	if d, ok := config.(Summarizer); ok {
		return object{"description": d.Summary()}
	}

	return object{}
}

// fieldsSchema describes a mapping with the keys of a struct.
func (s schemaMaker) fieldsSchema(t reflect.Type) object {
	properties := object{}
	var required, rules []any
	for _, f := range fieldsOf(t) {
		properties[f.name] = s.fieldSchema(f, f.name)
		switch {
		case f.alias == "" && f.required:
			required = append(required, f.name)
		case f.alias != "":
			properties[f.alias] = s.fieldSchema(f, f.alias)
			both := object{"required": []any{f.name, f.alias}}
			rules = append(rules, object{"not": both})
			if f.required {
				rules = append(rules, object{"anyOf": []any{object{"required": []any{f.name}}, object{"required": []any{f.alias}}}})
			}
		}
	}

	out := object{"type": "object", "properties": properties, "additionalProperties": false}
	if required != nil {
		out["required"] = required
	}

	if rules != nil {
		out["allOf"] = rules
	}

	return out
}

// fieldSchema describes the value of one key.
func (s schemaMaker) fieldSchema(f field, key string) object {
	out := s.valueSchema(f.typ, key, f)
	if f.scalar && isStructPointer(f.typ) {
		out = object{"anyOf": []any{out, object{"type": "string"}}}
	} else if f.scalar {
		out = object{"anyOf": []any{out, out["items"]}}
	}

	if f.commas || f.separator != "" {
		out = object{"anyOf": []any{out, object{"type": "array", "items": out}}}
	}

	if !f.required {
		out = orNull(out)
	}

	if f.doc != "" {
		out["description"] = endSentence(f.doc)
	}

	if f.secret {
		out["writeOnly"] = true
	}

	if d, ok := defaultValue(f, key); ok {
		out["default"] = d
	}

	return out
}

func orNull(schema object) object {
	if forms, ok := schema["anyOf"].([]any); ok && len(schema) == 1 {
		return object{"anyOf": append(slices.Clone(forms), object{"type": "null"})}
	}

	if t, ok := schema["type"].(string); ok && schema["allOf"] == nil {
		return mergeSchemas(schema, object{"type": []any{t, "null"}})
	}

	if len(schema) == 0 {
		return object{}
	}

	return object{"anyOf": []any{schema, object{"type": "null"}}}
}

// Values with a unit, as far as a pattern can check them.
const (
	durationPattern = `^[-+]?(0|([0-9]+(\.[0-9]*)?|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h))+$`
	bytesPattern    = `^[0-9][0-9.,]* ?([kKmMgGtTpPeE]?[iI]?[bB]?)$`
)

// valueSchema describes a type with the bounds and the enum of f.
func (s schemaMaker) valueSchema(t reflect.Type, key string, f field) object {
	if t.Kind() == reflect.Pointer {
		return s.valueSchema(t.Elem(), key, f)
	}

	orVariable := func(schema object) object {
		return object{"anyOf": []any{schema, object{"$ref": "#/$defs/variable"}}}
	}
	switch t {
	case durationType:
		unit := durationUnit(key)
		if unit == 0 {
			return orVariable(object{"type": "string", "pattern": durationPattern})
		}

		n := object{"type": "integer"}
		for name, bound := range map[string]string{"minimum": f.min, "maximum": f.max} {
			if d, err := time.ParseDuration(bound); err == nil {
				n[name] = float64(d) / float64(unit)
			}
		}

		return orVariable(n)
	case bytesType:
		n := object{"type": "number", "minimum": 0}
		for name, bound := range map[string]string{"minimum": f.min, "maximum": f.max} {
			if b, err := ParseBytes(bound); err == nil && bound != "" {
				n[name] = int64(b)
			}
		}

		return object{"anyOf": []any{n, object{"type": "string", "pattern": bytesPattern}, object{"$ref": "#/$defs/variable"}}}
	case endpointType:
		return object{"$ref": "#/$defs/output"}
	case inputEndpointType:
		return object{"$ref": "#/$defs/input"}
	case orderedType:
		return object{"type": "object"}
	}

	if reflect.PointerTo(t).Implements(textType) {
		return mergeSchemas(text, nil)
	}

	switch t.Kind() {
	case reflect.String:
		switch {
		case f.enum != nil:
			return orVariable(object{"enum": anyList(withUnderscores(f.enum))})
		case f.required:
			return object{"type": "string", "minLength": 1}
		}

		return object{"type": "string"}
	case reflect.Bool:
		return orVariable(object{"type": "boolean"})
	case reflect.Float32, reflect.Float64:
		return orVariable(numberBounds(object{"type": "number"}, f))
	case reflect.Struct:
		return s.fieldsSchema(t)
	case reflect.Map:
		schema := object{"type": "object", "additionalProperties": s.valueSchema(t.Elem(), "", field{})}
		if f.min != "" {
			schema["minProperties"] = 1
		}

		return schema
	case reflect.Slice:
		schema := object{"type": "array", "items": s.valueSchema(t.Elem(), key, field{})}
		if f.min != "" {
			schema["minItems"] = 1
		}

		return schema
	case reflect.Array:
		return object{"type": "array", "items": s.valueSchema(t.Elem(), key, field{}), "minItems": t.Len(), "maxItems": t.Len()}
	case reflect.Interface:
		return object{}
	}

	n := object{"type": "integer"}
	if t.Kind() >= reflect.Uint && t.Kind() <= reflect.Uintptr {
		n["minimum"] = 0
	}

	return orVariable(numberBounds(n, f))
}

func numberBounds(schema object, f field) object {
	for name, bound := range map[string]string{"minimum": f.min, "maximum": f.max} {
		if x, err := strconv.ParseFloat(bound, 64); err == nil {
			schema[name] = x
		}
	}

	return schema
}

// defaultValue returns the default of a field in the form of a file.
func defaultValue(f field, key string) (any, bool) {
	if !f.hasDefault {
		return nil, false
	}

	t := f.typ
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}

	if t == durationType {
		unit, written := durationUnit(key), durationUnit(f.name)
		if written == 0 {
			d, err := time.ParseDuration(f.def)
			if unit == 0 || err != nil {
				return f.def, true
			}

			return int64(d / unit), true
		}

		n, err := strconv.ParseInt(f.def, 10, 64)
		if unit == 0 {
			return (time.Duration(n) * written).String(), err == nil
		}

		return n * int64(written/unit), err == nil
	}

	switch t.Kind() {
	case reflect.Bool:
		return f.def == "true", true
	case reflect.Slice:
		return anyList(strings.Split(f.def, ",")), true
	case reflect.String:
		return f.def, true
	}

	if n, err := strconv.ParseInt(f.def, 10, 64); err == nil {
		return n, true
	}

	if x, err := strconv.ParseFloat(f.def, 64); err == nil {
		return x, true
	}

	return f.def, true
}
