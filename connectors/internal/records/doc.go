// Package records reads the records of one file, pipe or object, for the inputs "file" and "object_store".
//
// A file is recognized by device, inode, length and a hash of its first 4 KiB. On shared storage, the device
// doesn't count. A compressed file is decompressed again up to the position.
//
// Reading ahead decodes blocks on several cores. A block is used only if the previous record ends exactly at
// its start, so it never changes the result.
package records
