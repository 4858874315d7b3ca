-- The route sets version and is_deleted. Read the table with FINAL.
CREATE TABLE replica (id Int32, n Int32, version UInt64, is_deleted UInt8)
ENGINE = ReplacingMergeTree(version, is_deleted) ORDER BY id
