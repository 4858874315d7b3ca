// Package filesink is the output "file". It appends to a file or a pipe, or writes parts.
//
// # Appending
//
// A file has no place for an epoch that a write could compare. So one owner at a time locks it, and the
// checkpoint record has its device, inode and length:
//
//  1. Before the first write, commit the current length. Otherwise the rows of a crashed run would count as old
//     content.
//  2. Append rows.
//  3. Every checkpoint_interval, end the compressed member, sync the file, and commit its length with the
//     position.
//
// A stopped process keeps the lock until it dies, and its successor waits. A manifest beside the file names its
// one partition, since the truncation by a second one would remove the first one's rows. A shorter file or
// another inode stops the partition. After each commit, the file gets its committed length as an extended
// attribute. If the record has less, its store was restored, and the next owner saves what it cuts off.
//
// For Parquet and Avro, these steps apply to a hidden spool of whole files. To make the records visible:
//
//  1. Join the visible file and the spool into a hidden next file, and sync it.
//  2. Commit the inode and length of the next file, with an empty spool.
//  3. Lock it, rename it over the visible file, and remove the spool. After a crash, the next owner does that.
//
// All partitions of a route share the file of a dlq. Each write appends whole records under the lock and syncs
// them. That file is never truncated, so a letter may appear twice after a crash.
package filesink
