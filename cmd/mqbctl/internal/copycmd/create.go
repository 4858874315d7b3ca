package copycmd

import "github.com/spf13/cobra"

// addCreateFlag adds --create. Each type of output says which of its keys that sets.
func (o *copyOptions) addCreateFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.createsTable, "create", false, "create the SQL table of DST, with the column types that a Parquet file would get; an existing table keeps its columns")
	cmd.Example += "\n  mqbctl copy orders.csv 'postgres://localhost/shop?table=orders' --create"
}
