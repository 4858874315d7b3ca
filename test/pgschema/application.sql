CREATE SCHEMA "Back Office";
COMMENT ON SCHEMA "Back Office" IS 'for the staff';
GRANT USAGE ON SCHEMA "Back Office" TO pg_monitor;
CREATE EXTENSION citext;

CREATE TYPE mood AS ENUM ('calm', 'it''s fine');
CREATE TYPE address AS (street text, floor int);
CREATE TYPE span AS RANGE (subtype = float8);
CREATE DOMAIN amount AS numeric(10, 2) DEFAULT 0 NOT NULL CONSTRAINT in_range CHECK (VALUE BETWEEN 0 AND 9999 AND VALUE <> 13);
CREATE COLLATION bytewise (locale = 'C');
CREATE SEQUENCE ticket START 100 INCREMENT 5;

CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql IMMUTABLE AS 'SELECT n * 2';
CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.touched := NEW.touched + 1; RETURN NEW; END $$;
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RETURN NEW; END $$;
CREATE PROCEDURE rest(seconds int) LANGUAGE sql AS 'SELECT seconds';
REVOKE EXECUTE ON PROCEDURE rest FROM PUBLIC;
CREATE AGGREGATE product(int) (sfunc = int4mul, stype = int, initcond = '1');
CREATE OPERATOR === (leftarg = int, rightarg = int, function = int4eq);
CREATE CAST (mood AS int) WITH INOUT;
CREATE TEXT SEARCH DICTIONARY plain_words (template = simple);
CREATE TEXT SEARCH CONFIGURATION shop_words (parser = default);
ALTER TEXT SEARCH CONFIGURATION shop_words ADD MAPPING FOR asciiword WITH plain_words;
CREATE CONVERSION from_latin FOR 'LATIN1' TO 'UTF8' FROM iso8859_1_to_utf8;

CREATE TABLE customers (
    id int GENERATED ALWAYS AS IDENTITY CONSTRAINT pk_customers PRIMARY KEY,
    mail citext NOT NULL UNIQUE,
    name text COLLATE bytewise,
    initial text GENERATED ALWAYS AS (left(name, 1)) STORED,
    mood mood DEFAULT 'calm',
    home address,
    "json" json,
    "system_user" text CHECK ("system_user" <> ''),
    touched int NOT NULL DEFAULT 0
) WITH (fillfactor = 90, toast.autovacuum_enabled = false);
ALTER TABLE customers ALTER name SET STORAGE EXTERNAL, ALTER name SET STATISTICS 50, ALTER mood SET (n_distinct = 2), CLUSTER ON pk_customers;
COMMENT ON TABLE customers IS 'who buys';
COMMENT ON COLUMN customers.mail IS 'not verified';
GRANT SELECT, UPDATE (name) ON customers TO pg_monitor;
CREATE TRIGGER touch BEFORE INSERT OR UPDATE ON customers FOR EACH ROW EXECUTE FUNCTION touch();

CREATE TABLE orders (
    id serial PRIMARY KEY,
    customer int NOT NULL REFERENCES customers ON DELETE CASCADE,
    state varchar(10) NOT NULL DEFAULT 'new' CONSTRAINT known_state CHECK (state IN ('new', 'paid', 'sent')),
    total amount,
    ticket bigint DEFAULT nextval('ticket') CONSTRAINT one_ticket UNIQUE DEFERRABLE,
    slot span,
    CONSTRAINT one_at_a_time EXCLUDE USING gist (slot WITH &&)
);
ALTER TABLE orders ADD CONSTRAINT small CHECK (twice(id) < 2000000000) NOT VALID;
CREATE INDEX open_orders ON orders (customer DESC) INCLUDE (total) WHERE state IN ('new', 'paid');
CREATE INDEX doubled ON orders (twice(customer));
COMMENT ON INDEX doubled IS 'for reports';
CREATE STATISTICS order_pairs ON customer, state FROM orders;
CREATE TRIGGER watch AFTER UPDATE ON orders FOR EACH ROW WHEN (NEW.state IN ('paid', 'sent')) EXECUTE FUNCTION pass();
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON orders DEFERRABLE FOR EACH ROW EXECUTE FUNCTION pass();
ALTER TABLE orders DISABLE TRIGGER late;
GRANT ALL ON orders TO pg_monitor;

CREATE TABLE "Back Office"."Notes" (id int PRIMARY KEY, author varchar(63), "the ""text""" text);
ALTER TABLE "Back Office"."Notes" ENABLE ROW LEVEL SECURITY, REPLICA IDENTITY FULL;
CREATE POLICY own ON "Back Office"."Notes" USING (author IN ('ann', 'bo')) WITH CHECK (EXISTS (SELECT FROM customers c WHERE c.name = author));
CREATE RULE announce AS ON DELETE TO "Back Office"."Notes" DO ALSO NOTIFY notes;

CREATE TABLE visits (id int, day date, customer int REFERENCES customers ON DELETE SET NULL, CHECK (id > 0), PRIMARY KEY (id, day)) PARTITION BY RANGE (day);
CREATE TABLE visits_early PARTITION OF visits FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE TABLE visits_late PARTITION OF visits DEFAULT PARTITION BY HASH (id);
CREATE TABLE visits_even PARTITION OF visits_late FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE visits_odd PARTITION OF visits_late FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE INDEX visitors ON visits (customer);
CREATE TRIGGER counted AFTER INSERT ON visits FOR EACH ROW EXECUTE FUNCTION pass();

CREATE TABLE events (id int PRIMARY KEY, what text NOT NULL DEFAULT '?' CHECK (what <> ''));
CREATE TABLE old_events (archived date, PRIMARY KEY (id)) INHERITS (events);
CREATE UNLOGGED TABLE locks (name text PRIMARY KEY);

INSERT INTO customers (mail, name, home) VALUES ('Ann@example.com', 'ann', ('Main Street', 2)), ('bo@example.com', 'bo', NULL);
INSERT INTO orders (customer, total, slot) VALUES (1, 9.5, '[1,2)'), (2, 20, NULL);
INSERT INTO "Back Office"."Notes" VALUES (1, 'ann', 'call back');
INSERT INTO visits VALUES (1, '2019-05-01', 1), (2, '2021-05-01', 2), (3, '2021-05-02', NULL);
INSERT INTO events VALUES (1, 'opened');
INSERT INTO old_events VALUES (2, 'planned', '2018-01-01');
INSERT INTO locks VALUES ('nightly');

CREATE VIEW unsent WITH (security_barrier) AS SELECT id, customer, state FROM orders WHERE state IN ('new', 'paid');
ALTER VIEW unsent ALTER state SET DEFAULT 'new';
CREATE RULE keep AS ON DELETE TO unsent DO INSTEAD UPDATE orders SET state = 'sent' WHERE id = OLD.id AND state IN ('new', 'paid');
CREATE VIEW labels AS SELECT 'first' AS label UNION SELECT 'second' UNION SELECT name FROM customers GROUP BY id;
CREATE MATERIALIZED VIEW totals AS SELECT customer, sum(total) FROM orders GROUP BY customer;
CREATE UNIQUE INDEX ON totals (customer);

CREATE PUBLICATION reports FOR TABLE orders WITH (publish = 'insert');
ALTER DEFAULT PRIVILEGES IN SCHEMA "Back Office" GRANT SELECT ON TABLES TO pg_monitor;
