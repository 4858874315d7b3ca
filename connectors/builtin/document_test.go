package builtin_test

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

//go:generate go test . -run "PageIsCurrent|PageOfGuarantees" -update

const generatedDir = "../../docs/reference/generated"

var update = flag.Bool("update", false, "write the generated pages in docs/")

func generatedPages(t *testing.T) map[string]string {
	t.Helper()
	pages, err := route.Document(builtin.Registry())
	if err != nil {
		t.Fatal(err)
	}

	return pages
}

// checkPage compares a generated page, or writes it.
func checkPage(t *testing.T, name, want string) {
	t.Helper()
	page := filepath.Join(generatedDir, name)
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	got, err := os.ReadFile(page)
	if err != nil || string(got) != want {
		t.Errorf("%s is not current (%v): run go generate ./connectors/builtin", page, err)
	}
}

// The pages are generated from the types, so that they always match the decoder.
func TestConfigurationPageIsCurrent(t *testing.T) {
	pages := generatedPages(t)
	for name, want := range pages {
		checkPage(t, name, want)
	}

	entries, err := os.ReadDir(filepath.Join(generatedDir, "connectors"))
	if err != nil {
		t.Fatal(err)
	}

	for _, entry := range entries {
		if name := "connectors/" + entry.Name(); pages[name] == "" {
			t.Errorf("%s describes no endpoint: delete it", name)
		}
	}
}

func TestEachStepHasAPurposeInTheIndex(t *testing.T) {
	index, _, _ := strings.Cut(generatedPages(t)["middlewares.md"], "\n## ")
	index, _, _ = strings.Cut(index, "| Other steps |")

	for _, name := range builtin.Registry().MiddlewareNames() {
		if !strings.Contains(index, "](#"+name+")") {
			t.Errorf("the step %s has no purpose: add it to route/document_steps.go", name)
		}
	}
}

func TestTheKeysOfTLSAreDescribedOnce(t *testing.T) {
	pages := generatedPages(t)
	for name, text := range pages {
		if has := strings.Contains(text, "tls.ca_file` |"); has != (name == "configuration.md") {
			t.Errorf("%s describes tls.ca_file: %v", name, has)
		}
	}

	// The block of ibmmq has a key of its own.
	for name, want := range map[string][]string{
		"connectors/kafka.md": {"](../configuration.md#tls)"},
		"connectors/ibmmq.md": {"](../configuration.md#tls)", "| `tls.cipher_spec` |"},
		"middlewares.md":      {"](configuration.md#tls)"},
	} {
		for _, text := range want {
			if !strings.Contains(pages[name], text) {
				t.Errorf("%s lacks %s", name, text)
			}
		}
	}
}

// A reader saves the first example of a page as a file, and gets the guarantee that the page names.
func TestEachConnectorPageStartsWithARatedRoute(t *testing.T) {
	registry, pages := builtin.Registry(), generatedPages(t)
	for _, name := range registry.EndpointNames() {
		intro, rest, _ := strings.Cut(pages["connectors/"+name+".md"], "```yaml\n")
		example, _, _ := strings.Cut(rest, "```")
		decoded, err := route.Decode("example.yaml", []byte(example), registry, route.Options{})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}

		spec := decoded.Routes[0]
		if spec.Input.Type != name && spec.Output.Type != name {
			t.Errorf("%s: the example doesn't use the endpoint:\n%s", name, example)
		}

		if got := route.Infer(spec, registry); len(got.Conflicts) > 0 || !strings.Contains(intro, string(got.Guarantee)) {
			t.Errorf("%s: the example is %s %v, but the page says %q", name, got.Guarantee, got.Conflicts, intro)
		}
	}
}

// Every default and bound in a tag is one that its field takes; a mistake there
// panics when a route is decoded.
func TestDefaultsOfAllTypesDecode(t *testing.T) {
	r := builtin.Registry()
	for _, name := range r.EndpointNames() {
		e, _ := r.Endpoint(name)
		route.SetDefaults(e.NewConfig())
	}

	for _, name := range r.MiddlewareNames() {
		m, _ := r.Middleware(name)
		route.SetDefaults(m.NewConfig())
	}
}

// The example on the page runs unchanged.
func TestExampleOfTheConfigurationPageDecodes(t *testing.T) {
	_, rest, _ := strings.Cut(generatedPages(t)["configuration.md"], "```yaml\n")
	example, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatal("no example")
	}

	if _, err := route.Decode("example.yaml", []byte(example), builtin.Registry(), route.Options{}); err != nil {
		t.Error(err)
	}
}
