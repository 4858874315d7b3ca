//go:build servers

package release

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/actors"
	"github.com/mqbridge/mqb/cluster/api"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/lease"
	"github.com/mqbridge/mqb/route"
)

// schemaNode is the part of a JSON schema that says what a configuration may contain.
type schemaNode struct {
	Type                        any
	Enum                        []any
	Default                     json.RawMessage
	Required                    []string
	Minimum, Maximum            json.Number
	Properties                  map[string]json.RawMessage
	Items, AdditionalProperties json.RawMessage
	AnyOf                       []json.RawMessage
	Definitions                 map[string]json.RawMessage `json:"$defs"`
	Then                        json.RawMessage
}

// addConfiguration reads the keys from the schema, which comes from the same tags as the decoder.
func (s surface) addConfiguration(t *testing.T) {
	schema, err := json.Marshal(route.Schema(builtin.Registry()))
	must(t, err)

	var root schemaNode
	must(t, json.Unmarshal(schema, &root))
	s.addKey(t, "file", root.Then)
	for name, definition := range root.Definitions {
		s.addKey(t, name, definition)
	}
}

// addKey adds one line for what most keys have, and more lines for values, ranges and nested keys.
func (s surface) addKey(t *testing.T, path string, schema json.RawMessage) {
	key := "key " + path
	if s[key] == "" {
		s[key] = "no default"
	}

	if schema[0] != '{' {
		return
	}

	var node schemaNode
	must(t, json.Unmarshal(schema, &node))
	if node.Default != nil {
		s[key] = string(node.Default)
	}

	for _, value := range node.Enum {
		s[fmt.Sprintf("%s accepts %q", key, fmt.Sprint(value))] = ""
	}

	for _, kind := range regexp.MustCompile(`\w+`).FindAllString(fmt.Sprint(node.Type), -1) {
		switch kind {
		case "nil":
		case "null":
			s[key+` accepts "<nil>"`] = ""
		case "integer", "number":
			s[key+" range"] = string(node.Minimum + ".." + node.Maximum)
		default:
			s[key+" accepts "+kind] = ""
		}
	}

	if node.Properties != nil {
		s[key+" requires"] = strings.Join(node.Required, " ")
	}

	for name, property := range node.Properties {
		s.addKey(t, path+"."+name, property)
	}

	for _, items := range []json.RawMessage{node.Items, node.AdditionalProperties} {
		if len(items) > 0 && items[0] == '{' {
			s.addKey(t, path+".*", items)
		}
	}

	for _, form := range node.AnyOf {
		s.addKey(t, path, form)
	}
}

func (s surface) addSchemes(*testing.T) {
	registry := builtin.Registry()
	for _, name := range registry.EndpointNames() {
		endpoint, _ := registry.Endpoint(name)
		for _, uri := range endpoint.URIs {
			s["uri "+uri.Scheme] = fmt.Sprintf("%s, driver %t, host %q, path %q", name, uri.Driver, uri.Host, uri.Path)
		}
	}

	for _, store := range registry.StoreTypes() {
		for _, scheme := range store.Schemes {
			s["checkpoint store "+scheme] = ""
		}
	}
}

// addFunctions offers each word in the strings of package expr to its parser, as a function and
// as a method, with up to three arguments.
func (s surface) addFunctions(t *testing.T) {
	for _, name := range findInSource(t, `"([a-z]\w*)"`, "internal/expr") {
		for _, arguments := range []string{"", "a", "a, b", "a, b, c"} {
			for _, call := range []string{name + "(" + arguments + ")", "a." + name + "(" + arguments + ")"} {
				if _, err := route.CompileExpression(call); err == nil {
					s["expression "+call] = ""
				}
			}
		}
	}
}

// addMetrics scrapes a node whose one partition has a value in every field.
func (s surface) addMetrics(t *testing.T) {
	var run actors.Run
	fillValue(reflect.ValueOf(&run).Elem())
	scraped := httptest.NewRecorder()
	api.Metrics(func() []actors.Run { return []actors.Run{run} }, func() []lease.PartitionStatus { return nil }).
		ServeHTTP(scraped, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))

	// The other metrics of the runtime depend on the version of Go.
	metricType := regexp.MustCompile(`(?m)^# TYPE (mqb_\w+|go_goroutines|process_cpu_seconds_total) (\w+)`)
	for _, match := range metricType.FindAllStringSubmatch(scraped.Body.String(), -1) {
		s["metric "+match[1]] = match[2]
	}

	for _, sample := range regexp.MustCompile(`(?m)^(mqb_\w+)\{(.*)\}`).FindAllStringSubmatch(scraped.Body.String(), -1) {
		// A reason is free text, so only its name counts.
		labels := regexp.MustCompile(`reason="(\\.|[^"])+"`).ReplaceAllString(sample[2], "reason")
		for label := range strings.SplitSeq(labels, ",") {
			s["metric "+sample[1]+" label "+strings.TrimSuffix(label, `="`+filler+`"`)] = ""
		}
	}
}

const filler = "filler"

// fillValue sets all exported fields, and gives each list and map one item.
func fillValue(v reflect.Value) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case kind == reflect.String:
		v.SetString(filler)
	case v.CanInt() || v.CanUint() || v.CanFloat():
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillValue(v.Elem())
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillValue(v.Index(0))
	case kind == reflect.Map:
		key, item := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillValue(key)
		fillValue(item)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, item)
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fillValue(v.Field(i))
		}
	}
}
