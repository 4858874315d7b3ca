CREATE FOREIGN DATA WRAPPER nowhere;
CREATE SERVER archive FOREIGN DATA WRAPPER nowhere OPTIONS (shelf '1');
CREATE USER MAPPING FOR PUBLIC SERVER archive OPTIONS (password 'hidden');
CREATE FOREIGN TABLE boxes (id int OPTIONS (label 'no')) SERVER archive OPTIONS (room 'cellar');

CREATE FUNCTION notice() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE EVENT TRIGGER on_drop ON sql_drop EXECUTE FUNCTION notice();

CREATE OPERATOR CLASS same_ints FOR TYPE int USING hash AS OPERATOR 1 ===, FUNCTION 1 hashint4(int);
CREATE ACCESS METHOD pile TYPE TABLE HANDLER heap_tableam_handler;
CREATE TEXT SEARCH TEMPLATE as_is (lexize = dsimple_lexize);
CREATE TEXT SEARCH PARSER splitter (start = prsd_start, gettoken = prsd_nexttoken, end = prsd_end, lextypes = prsd_lextype);
