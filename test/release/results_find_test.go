//go:build servers

package release

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

// object is a mapping of a configuration.
type object = map[string]any

// documentedRoute matches a block of YAML, a here-document in a transcript, the head of a table of a connector's
// variants, and a row of that table.
var documentedRoute = regexp.MustCompile("(?m)^ *```ya?ml.*\n((?s:.*?))```" + `|<<'YAML'\n((?s:.*?))> YAML|^\| Other (input|output)s \|` +
	"|^\\|.*\\| `(\\w+: .*)` \\|.*once.*$")

// findRoutes returns the routes of the examples and documents of a source tree, and those of common_routes.yaml.
// Each is a configuration of its own in JSON, named after its place.
func findRoutes(t *testing.T, root string) fixture {
	routes := fixture{}
	routes.addRoutes(t, "common", readFile(t, "common_routes.yaml"))
	must(t, fs.WalkDir(os.DirFS(root), ".", func(path string, _ fs.DirEntry, err error) error {
		name := strings.ReplaceAll(strings.TrimSuffix(path, filepath.Ext(path)), "/", ".")
		switch {
		case path == "test" || path == "route": // the second has the template of a page
			return fs.SkipDir
		case strings.HasSuffix(path, ".md"):
			routes.addDocument(t, name, readFile(t, filepath.Join(root, path)))
		case strings.HasSuffix(path, ".yaml"):
			if text := readFile(t, filepath.Join(root, path)); regexp.MustCompile(`(?m)^ *input:`).MatchString(text) {
				routes.addRoutes(t, name, text)
			}
		}

		return err
	}))

	return routes
}

func (f fixture) addDocument(t *testing.T, name, document string) {
	side, count := "", 0
	for _, match := range documentedRoute.FindAllStringSubmatch(document, -1) {
		text := match[1] + strings.ReplaceAll("\n"+match[2], "\n> ", "\n")
		if match[3] != "" {
			side = match[3]
			continue
		}

		if match[4] != "" {
			if side == "" { // a row of another table
				continue
			}

			text = side + ":\n  " + match[4]
		}

		count++
		f.addRoutes(t, fmt.Sprint(name, ".", count), text)
	}
}

func (f fixture) addRoutes(t *testing.T, name, text string) {
	config := object{}
	if err := yaml.Unmarshal([]byte(text), &config); err != nil {
		t.Fatalf("%s: %v", name, err)
	}

	routes, ok := config["routes"].(object)
	if !ok {
		routes, config = completeRoutes(config), object{}
	}

	for routeName, route := range routes {
		config["routes"] = object{routeName: route}
		if len(routes) == 1 {
			f[name] = toJSON(t, config)
		} else {
			f[name+"."+routeName] = toJSON(t, config)
		}
	}
}

// completeRoutes makes routes of a fragment. A missing input or output is a file.
func completeRoutes(fragment object) object {
	input := object{"file": object{"path": "orders.jsonl"}}
	route := object{"input": input, "output": object{"file": object{"path": "${partition}.jsonl"}}}
	for key, value := range fragment {
		switch named, _ := value.(object); {
		case named["input"] != nil:
			return fragment
		case key == "steps" || key == "middlewares":
			input[key] = value
		default:
			route[key] = value
		}
	}

	return object{"orders": route}
}
