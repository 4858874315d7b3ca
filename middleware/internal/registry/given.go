package registry

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mqbridge/mqb/internal/security/access"
	"github.com/mqbridge/mqb/internal/typed/avro"
)

// bareType matches an Avro type such as string, whose quotes YAML has removed.
var bareType = regexp.MustCompile(`^[a-z]+$`)

// ReadSchema returns the text of a schema that a route has, or names as a file.
func ReadSchema(rules *access.Rules, inline any, file string) (string, error) {
	if file != "" {
		text, err := rules.ReadFile(file)
		return string(bytes.TrimPrefix(text, []byte("\ufeff"))), err
	}

	if text, ok := inline.(string); ok && !bareType.MatchString(text) {
		return text, nil
	}

	text, err := json.Marshal(inline)
	return string(text), err
}

// ReadImport looks for an import of a .proto file in the directories, and then beside the file, which may be "".
func ReadImport(rules *access.Rules, file string, directories []string, name string) ([]byte, error) {
	if !filepath.IsLocal(name) {
		return nil, fmt.Errorf("the import %q leaves its directory (make it relative to one of import_paths)", name)
	}

	if file != "" {
		directories = append(slices.Clip(directories), filepath.Dir(file))
	}

	for _, directory := range directories {
		if text, err := rules.ReadFile(filepath.Join(directory, name)); !errors.Is(err, fs.ErrNotExist) {
			return text, err
		}
	}

	return nil, fmt.Errorf("%s is in none of import_paths: %w", name, fs.ErrNotExist)
}

// read returns the schema that the route gives.
func (c *Choice) read(rules *access.Rules) (definition, error) {
	text, err := ReadSchema(rules, c.Schema, c.SchemaFile)
	given := definition{Text: text, Type: strings.ToUpper(c.Type), References: c.References}
	if c.Type == auto {
		given.Type = detectType(text)
	}

	if given.Type == "AVRO" {
		given.Type = typeAvro
	}

	if err == nil && given.Type != typeProtobuf && len(c.ImportPaths) > 0 {
		err = errors.New("import_paths is only for Protobuf (use references)")
	}

	return given, err
}

func detectType(text string) string {
	text = string(avro.WithoutComments(text))
	if strings.IndexAny(strings.TrimSpace(text), `{["`) != 0 {
		return typeProtobuf
	}

	var top map[string]any
	if json.Unmarshal([]byte(text), &top) == nil && (top["$schema"] != nil || top["type"] == nil && top["fields"] == nil || top["type"] == "object") {
		return typeJSON
	}

	return typeAvro
}

// compileWith compiles the result of read.
func (c *Choice) compileWith(config *Config, rules *access.Rules, given definition, dependencies []dependency) (*schema, error) {
	compiled, err := config.compile(given, dependencies, func(name string) ([]byte, error) { return ReadImport(rules, c.SchemaFile, c.ImportPaths, name) })
	if err == nil {
		_, err = compiled.recordNamed(c.Message)
	}

	if err != nil {
		// A missing import is a mistake, while fs.ErrNotExist would mean that only the nodes have the schema.
		return nil, errors.New(strings.TrimPrefix(c.SchemaFile+": "+err.Error(), ": "))
	}

	return compiled, nil
}

// check finds the mistakes in a given schema, as far as that needs no registry.
func (c *Choice) check(config *Config) error {
	if !c.isGiven() {
		return nil
	}

	given, err := c.read(nil)
	if err == nil && len(c.References) == 0 {
		_, err = c.compileWith(config, nil, given, nil)
	}

	return err
}
