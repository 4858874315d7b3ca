//go:build servers

package objectstore

import (
	"testing"
)

func TestStoreS3(t *testing.T) { runStoreSuite(t, startS3Store(t), remoteTests) }
func TestStoreGCS(t *testing.T) {
	runStoreSuite(t, startGCSStore(t), remoteTests, cloudTests, gcsTests)
}
func TestStoreAzure(t *testing.T) {
	runStoreSuite(t, startAzureStore(t), remoteTests, cloudTests, azureTests)
}
