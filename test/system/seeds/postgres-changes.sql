-- The copy of a table orders (id, body), with the version of each row.
CREATE TABLE orders (id varchar(40) PRIMARY KEY, body varchar(200), lsn pg_lsn NOT NULL);
