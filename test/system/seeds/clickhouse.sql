-- Rows with the same id are merged into the one with the highest version, some time after
-- they were written.
CREATE TABLE orders (id UInt64, body String, version UInt64)
ENGINE = ReplacingMergeTree(version) ORDER BY id;

-- FINAL merges them for this query.
SELECT * FROM orders FINAL ORDER BY id;
