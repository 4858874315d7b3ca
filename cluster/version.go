package cluster

import "runtime/debug"

const (
	modulePath     = "github.com/mqbridge/mqb"
	unknownVersion = "dev"
)

// Version is the version of mqb. The linker sets it, or else it comes from the build information
// that the go command writes into each program. Without either, it is "dev".
var Version = unknownVersion

func init() {
	if info, ok := debug.ReadBuildInfo(); ok && Version == unknownVersion {
		Version = moduleVersion(info)
	}
}

// moduleVersion returns the version of this module: the main module after go install, and a
// dependency in a program that embeds mqb.
func moduleVersion(info *debug.BuildInfo) string {
	for _, module := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if module.Path != modulePath {
			continue
		}

		if module.Replace != nil {
			module = module.Replace
		}

		if module.Version != "" && module.Version != "(devel)" {
			return module.Version
		}
	}

	return unknownVersion
}
