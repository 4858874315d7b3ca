package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

// The account of Azurite. Its key has the characters that need care in a URL.
const (
	AzureAccount = "mqbtest"
	AzureKey     = "key/of+the/tests+A=="
)

const azuriteVersion = "3.35.0"

var azurite = ServerKind{
	Name:    "azurite",
	Install: installAzurite,
	Command: func(program string, s *Server) Spec {
		return Spec{
			Path: program, Env: []string{"AZURITE_ACCOUNTS=" + AzureAccount + ":" + AzureKey, "PATH=" + os.Getenv("PATH")},
			Args: []string{"--disableTelemetry", "--silent", "--inMemoryPersistence", "--skipApiVersionCheck", "--blobHost", "127.0.0.1", "--blobPort", strconv.Itoa(s.Port)},
		}
	},
}

// AzureServer is an Azurite, Microsoft's emulator of Blob Storage. It loses its data when it ends.
type AzureServer struct{ *Server }

// StartAzure starts a server that ends with the test.
func StartAzure(t testing.TB) *AzureServer {
	t.Helper()
	return &AzureServer{azurite.Start(t)}
}

// installAzurite installs the packages that test/servers/azurite pins.
func installAzurite(t testing.TB) string {
	t.Helper()
	if _, err := exec.LookPath("npm"); err != nil {
		Install(t, "nodejs", "npm")
	}

	return filepath.Join(Cached(t, "azurite-"+azuriteVersion, func(dir string) error {
		module, err := serverModule("azurite")
		if err != nil {
			return err
		}

		if err := os.CopyFS(dir, os.DirFS(module)); err != nil {
			return err
		}

		install := exec.Command("npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
		install.Dir = dir
		return runQuietly(install)
	}), "node_modules", ".bin", "azurite-blob")
}
