// Package objectstore reads and writes objects in S3, Google Cloud Storage, Azure Blob Storage or a local folder.
//
// # Uploads
//
// Before it writes parts, an output tests that the store refuses to replace an object. If a reply is lost, an id
// in the object's metadata shows whose upload has won.
//
//	Store   Creates a part with       Checksum      In chunks above
//	S3      If-None-Match: *          CRC32 or MD5  100 MiB
//	Google  ifGenerationMatch=0       CRC32C        16 MiB
//	Azure   If-None-Match: *          MD5           16 MiB
//	folder  a hard link, after fsync  none          never
//
// Chunks have 16 MiB. If the store or a proxy refuses that size, S3 gets 5 MiB, and the others 4 MiB. S3 gets MD5
// if it refuses or ignores CRC32. It gets one PUT of up to 5 GiB if it has no multipart uploads, or ignores their
// If-None-Match.
//
// The next run aborts the S3 upload of a part whose node has died. Nothing finds the unfinished uploads of
// write_time, or of a route that was deleted or reset. Google and Azure discard theirs after a week.
package objectstore
