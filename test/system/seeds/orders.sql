-- For PostgreSQL, MySQL, MariaDB and SQLite.
CREATE TABLE orders (id varchar(40) PRIMARY KEY, body varchar(200));
