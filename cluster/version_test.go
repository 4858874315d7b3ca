package cluster

import (
	"runtime/debug"
	"testing"
)

func TestVersionComesFromTheBuildInformation(t *testing.T) {
	t.Parallel()
	shop := debug.Module{Path: "example.com/shop", Version: "v9.0.0"}
	other := &debug.Module{Path: "example.com/library", Version: "v8.0.0"}
	for name, test := range map[string]struct {
		info debug.BuildInfo
		want string
	}{
		"go install":             {debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: "v1.2.3"}}, "v1.2.3"},
		"a copy without git":     {debug.BuildInfo{Main: debug.Module{Path: modulePath, Version: "(devel)"}}, "dev"},
		"a program that embeds":  {debug.BuildInfo{Main: shop, Deps: []*debug.Module{other, {Path: modulePath, Version: "v1.2.3"}}}, "v1.2.3"},
		"replaced by a checkout": {debug.BuildInfo{Main: shop, Deps: []*debug.Module{{Path: modulePath, Version: "v1.2.3", Replace: &debug.Module{Path: "../mqb"}}}}, "dev"},
	} {
		if got := moduleVersion(&test.info); got != test.want {
			t.Errorf("%s: version %q, want %q", name, got, test.want)
		}
	}
}
