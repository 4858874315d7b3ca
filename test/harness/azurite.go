package harness

import (
	"os"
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

func installAzurite(t testing.TB) string {
	t.Helper()
	return filepath.Join(installNPM(t, "azurite", azuriteVersion), ".bin", "azurite-blob")
}
