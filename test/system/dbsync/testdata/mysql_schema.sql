-- Each kind of object, for MySQL and MariaDB. {db} is the database, and {db}_app an account.
SET NAMES utf8mb4, sql_mode = 'NO_AUTO_VALUE_ON_ZERO', foreign_key_checks = 0;
ALTER DATABASE {db} COLLATE latin1_german1_ci;
CREATE FUNCTION shout(word varchar(20)) RETURNS varchar(30) RETURN concat(word, '!');
ALTER DATABASE {db} COLLATE utf8mb4_unicode_ci /*M! COMMENT 'the shop' */;

CREATE TABLE customers (
  id int unsigned AUTO_INCREMENT PRIMARY KEY,
  name varchar(20) NOT NULL DEFAULT 'it''s 🙂, (' COMMENT 'two\nlines',
  code char(4) CHARACTER SET latin1 DEFAULT 'é',
  mood enum('🙂', 'why?') DEFAULT 'why?',
  flags binary(2) DEFAULT 0xff00,
  joined datetime NOT NULL DEFAULT '0000-00-00 00:00:00',
  changed timestamp NOT NULL DEFAULT CURRENT_TIMESTAMP ON UPDATE CURRENT_TIMESTAMP,
  label varchar(30) AS (concat(name, '🙂')),
  notes text DEFAULT ('none'),
  doc json,
  token char(36) DEFAULT (uuid()),
  hidden int INVISIBLE,
  KEY z (code DESC) COMMENT 'first', KEY a (label), UNIQUE KEY name (name) USING BTREE, FULLTEXT words (notes), FULLTEXT more_words (name, notes),
  /*!80013 KEY lowered ((lower(name))) INVISIBLE, */
  CONSTRAINT named CHECK (name <> '')
) AUTO_INCREMENT = 70 COMMENT 'who buys' STATS_PERSISTENT = 1;
CREATE TABLE orders (
  id int PRIMARY KEY, customer int unsigned, total int DEFAULT 1, share int AS (100 DIV total) STORED,
  CONSTRAINT buyer FOREIGN KEY (customer) REFERENCES customers (id) ON DELETE SET NULL
) ROW_FORMAT = COMPRESSED KEY_BLOCK_SIZE = 8;
CREATE TABLE visits (day date NOT NULL, n int) PARTITION BY RANGE (year(day)) (PARTITION old VALUES LESS THAN (2020), PARTITION rest VALUES LESS THAN MAXVALUE);
CREATE TABLE `odd ``name` (token char(8) NOT NULL, UNIQUE KEY token (token)) CHARACTER SET ascii;
CREATE TABLE pages (url text NOT NULL, spot point NOT NULL /*!80003 SRID 0 */, PRIMARY KEY (url(20)), SPATIAL KEY spot (spot));
CREATE TABLE archive (id int PRIMARY KEY, n int) ENGINE = MyISAM ROW_FORMAT = FIXED;
CREATE TABLE journal (entry varchar(30));

INSERT INTO customers (id, name, mood) VALUES (0, 'zero', 1), (1, 'one', 2);
INSERT INTO orders (id, customer, total) VALUES (1, 1, 0), (2, 404, 5);
INSERT INTO visits VALUES ('2019-01-01', 1), ('2024-01-01', 2);
INSERT INTO pages VALUES ('/', point(1, 2));
INSERT INTO archive VALUES (1, 1);
INSERT INTO `odd ``name` VALUES ('a');

CREATE USER {db}_app;
GRANT SELECT, EXECUTE ON {db}.* TO {db}_app;
GRANT INSERT, UPDATE (total, customer) ON orders TO {db}_app WITH GRANT OPTION;
GRANT ALTER ROUTINE ON FUNCTION shout TO {db}_app;

CREATE DEFINER = {db}_app VIEW totals AS SELECT {db}.customer, sum({db}.total) AS total, {db}.shout('a') AS word FROM orders {db} GROUP BY 1;
CREATE SQL SECURITY INVOKER VIEW best AS SELECT name, total, '🙂' AS face FROM customers JOIN totals ON customer = id;
CREATE ALGORITHM = MERGE VIEW large AS SELECT id, total FROM orders WHERE total > 3 WITH CHECK OPTION;
GRANT UPDATE ON large TO {db}_app;

CREATE TRIGGER z_first AFTER INSERT ON orders FOR EACH ROW BEGIN
  -- a comment; with a semicolon
  INSERT INTO journal VALUES ('first 🙂');
END;
CREATE TRIGGER {db}.a_second AFTER INSERT ON {db}.orders FOR EACH ROW INSERT INTO {db}.journal VALUES ('second');

SET NAMES latin1, sql_mode = 'ANSI,NO_BACKSLASH_ESCAPES', time_zone = '+05:30';
CREATE PROCEDURE "note"(IN word varchar(9)) COMMENT 'writes' BEGIN INSERT INTO "journal" VALUES (word || 'é\'); DELETE FROM "{db}"."archive"; END;
CREATE EVENT sweep ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01 03:00:00' DO DELETE FROM "journal";
SET NAMES utf8mb4, sql_mode = DEFAULT, time_zone = '+00:00', foreign_key_checks = 1
