package main

import (
	"slices"

	"github.com/spf13/cobra"
)

const verboseFlag = "verbose"

// addVerboseFlags gives -v to each command below parent that doesn't have its own. It can't be a
// persistent flag of the root, where -v prints the version.
func addVerboseFlags(parent *cobra.Command) {
	for _, cmd := range parent.Commands() {
		if own := cmd.Flags().Lookup(verboseFlag); own != nil {
			own.Usage = "show the whole chain of each error, and " + own.Usage
		} else {
			cmd.Flags().BoolP(verboseFlag, "v", false, "show the whole chain of each error")
		}

		addVerboseFlags(cmd)
	}
}

// isVerbose reports whether the command line has -v, which may be a switch or a count.
func isVerbose(cmd *cobra.Command) bool {
	flag := cmd.Flags().Lookup(verboseFlag)
	return flag != nil && flag.Value.String() != flag.DefValue
}

// moveVerboseFlag turns "-v COMMAND" into "COMMAND -v".
func moveVerboseFlag(root *cobra.Command, args []string) []string {
	flag := slices.IndexFunc(args, func(arg string) bool { return arg == "-v" || arg == "--"+verboseFlag })
	command := slices.IndexFunc(args, func(arg string) bool {
		return slices.ContainsFunc(root.Commands(), func(cmd *cobra.Command) bool { return cmd.Name() == arg || cmd.HasAlias(arg) })
	})
	if flag < 0 || command < flag {
		return args
	}

	return slices.Concat(args[:flag], args[flag+1:command+1], args[flag:flag+1], args[command+1:])
}
