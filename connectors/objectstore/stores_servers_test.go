//go:build servers

package objectstore

import (
	"testing"

	"github.com/mqbridge/mqb/connectors/objectstore/internal/rest"
)

func TestStoreS3(t *testing.T) { runStoreSuite(t, startS3Store(t), remoteTests) }
func TestStoreGCS(t *testing.T) {
	store := startGCSStore(t)
	t.Run("one write a second", func(t *testing.T) { testOneWriteASecond(t, store) })

	// The emulator has no limit, and each probe would wait for a second.
	period := rest.RatePeriod
	t.Cleanup(func() { rest.RatePeriod = period })
	rest.RatePeriod = 0

	runStoreSuite(t, store, remoteTests, cloudTests, gcsTests)
}
func TestStoreAzure(t *testing.T) {
	runStoreSuite(t, startAzureStore(t), remoteTests, cloudTests, azureTests)
}
