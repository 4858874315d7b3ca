package routes

import (
	"encoding/json"

	"github.com/spf13/cobra"

	"github.com/mqbridge/mqb/cmd/mqbctl/internal/cli"
	"github.com/mqbridge/mqb/connectors/builtin"
	"github.com/mqbridge/mqb/route"
)

// SchemaCommand returns mqbctl schema.
func SchemaCommand(c *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "schema",
		Short: "Print the JSON schema of configuration files",
		Long: `Print the JSON schema of configuration files (draft 2020-12). Editors use it to
complete and check keys. Write the schema to a file, and start a configuration with:

  # yaml-language-server: $schema=./mqb.schema.json`,
		Example: "  mqbctl schema > mqb.schema.json",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			schema := route.Schema(builtin.Registry())
			if c.Format == "yaml" {
				return c.Print(schema, nil)
			}

			enc := json.NewEncoder(c.Out)
			enc.SetEscapeHTML(false)
			enc.SetIndent("", "  ")
			return enc.Encode(schema)
		},
	}
}
