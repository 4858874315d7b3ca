package remedy

// ObjectChanged is for an object that was replaced or deleted while it was read. With hashesContent, its version depends only on its content.
func ObjectChanged(hashesContent bool) string {
	hint := "put an empty object in its place, which skips its unread records; " +
		"store new content under another key, where mqb reads all of it, also records that the output has already"
	if hashesContent {
		return "to lose nothing, put the original back, unless KMS encrypts it; otherwise " + hint
	}

	return hint
}

// ObjectsLate is for many new objects whose times are older than the position.
func ObjectsLate(p Partition) string {
	return "to repeat nothing, copy each late object onto itself, which gives it a new time; otherwise " + p.restart(Unknown.Repeats(p.name())) +
		"; to prevent this, raise max_upload_ms"
}

// PartMissing is for a hole in a backup. An empty object with the name filler closes it.
func PartMissing(filler string, missing Count) string {
	return "put the missing part back; or create an empty object named " + filler + " beside the parts, which " + missing.Skips("this partition")
}

// PartDamaged is for a part of a backup that can't be read, or doesn't match its checksum.
func PartDamaged(filler string, records Count) string {
	return "replace it with a good copy; or move it out of the prefix and create an empty object named " + filler + " in its place, which " + records.Skips("this partition") +
		"; or restore with on_decode_error: skip, which writes each damaged part as it is"
}

// BackupLacksBeginning is for a backup whose route has a position, but no parts before it. Parts of two series in one prefix would stop a restore.
func BackupLacksBeginning() string {
	return "to back up the earlier records, give the output a new url and run " + mqbctl("apply", "FILE", "--position", "earliest") +
		", which copies all records that the input still has again"
}
