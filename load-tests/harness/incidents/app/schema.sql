CREATE ROLE shop LOGIN PASSWORD 'first-password' IN ROLE pg_read_all_data, pg_write_all_data;
ALTER ROLE shop SET statement_timeout = '2s';
CREATE TABLE items AS SELECT id, 'item ' || id AS title FROM generate_series(1, 100000) id;
CREATE INDEX items_by_hash ON items USING hash (md5(id::text));
CREATE TABLE reservations (id serial PRIMARY KEY, item text);
VACUUM ANALYZE items;
