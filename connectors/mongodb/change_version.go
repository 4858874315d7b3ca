package mongodb

import "go.mongodb.org/mongo-driver/v2/bson"

// versionRoom is the number of versions for one cluster time, which all changes of a transaction share. A
// larger transaction continues in the room of the next times. That leaves 2^20 times for each second.
const versionRoom = 1 << 11

// firstVersion returns the lowest possible version of a change.
func firstVersion(at bson.Timestamp) int64 { return int64(at.T)<<31 + int64(at.I)*versionRoom }

// viewVersion returns the version of documents that were read at a time. A snapshot has no time, and version 0.
func viewVersion(at bson.Timestamp) int64 {
	if at.IsZero() {
		return 0
	}

	return firstVersion(at) + versionRoom - 1
}
