//go:build servers

// Package library tests mqb as a library: a program in another module, with types of its own.
package library

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/mqbridge/mqb/test/fleet"
	"github.com/mqbridge/mqb/test/fleet/fleettest"
	"github.com/mqbridge/mqb/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const shopSource = "../../../examples/shop"

var shopBuild struct {
	sync.Mutex
	bin string
}

// buildShop returns a directory with the stock mqbctl, and with examples/shop as mqbd. The example is built
// in a module of its own, where the compiler refuses internal packages.
func buildShop(t *testing.T) string {
	t.Helper()
	shopBuild.Lock()
	defer shopBuild.Unlock()
	if shopBuild.bin != "" {
		return shopBuild.bin
	}

	dir, err := os.MkdirTemp("", "mqb-shop-")
	fleettest.Must(t, err)
	harness.AtEnd(func() { _ = os.RemoveAll(dir) })
	root, err := filepath.Abs("../../..")
	fleettest.Must(t, err)

	// In a workspace, the packages of mqb come from the build cache.
	module, version := filepath.Join(dir, "shop"), strings.TrimPrefix(strings.Fields(runtime.Version())[0], "go")
	fleettest.Must(t, os.CopyFS(module, os.DirFS(shopSource)))
	fleettest.Write(t, module, "go.mod", "module example.com/shop\n\ngo 1.27.0\n")
	work := fleettest.Write(t, module, "go.work", fmt.Sprintf("go %s\n\nuse (\n\t.\n\t%q\n)\n", version, root))

	build := exec.Command("go", "build", "-ldflags=-w", "-tags", fleettest.Hooks, "-o", filepath.Join(dir, "mqbd"), ".")
	build.Dir, build.Env = module, append(os.Environ(), "GOWORK="+work, "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	fleettest.Must(t, os.Symlink(filepath.Join(fleettest.Build(t, fleettest.Hooks), "mqbctl"), filepath.Join(dir, "mqbctl")))
	shopBuild.bin = dir
	return dir
}

func newShopFleet(t *testing.T) *fleet.Fleet {
	t.Helper()
	f := fleettest.New(t, fleettest.Hooks)
	f.Bin = buildShop(t)
	return f
}

// exampleRoute returns the route of the example, for the shop of a test.
func exampleRoute(t *testing.T, s *shop) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(shopSource, "routes.yaml"))
	fleettest.Must(t, err)
	return strings.NewReplacer("${SHOP_URL}", s.URL, "${SHOP_TOKEN:-}", shopToken).Replace(string(text))
}

func ctl(t *testing.T, f *fleet.Fleet, args ...string) string {
	t.Helper()
	out, err := f.Ctl(t.Context(), args...)
	fleettest.Must(t, err)
	return string(out)
}
