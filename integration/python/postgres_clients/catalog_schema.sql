CREATE SCHEMA shop;
CREATE TABLE customers (id INT PRIMARY KEY, name VARCHAR(20) NOT NULL UNIQUE, tags TEXT[], seen TIMESTAMPTZ);
CREATE TABLE shop."Order Lines" (
  "order" BIGINT, line SMALLINT, amount INT DEFAULT 1 CHECK (amount > 0), price NUMERIC(10, 2), weight DOUBLE PRECISION,
  day DATE, paid BOOLEAN DEFAULT false, token UUID, note JSON, photo BYTEA, PRIMARY KEY (line, "order"));
CREATE TABLE events (id BIGINT GENERATED ALWAYS AS IDENTITY (START WITH 5), customer INT, at TIMESTAMP);
CREATE INDEX events_by_customer ON events (customer, at);
CREATE UNIQUE INDEX events_by_id ON events (id);
CREATE TABLE teams (id INT PRIMARY KEY);
CREATE TABLE players (id INT PRIMARY KEY, team INT REFERENCES teams (id) ON DELETE CASCADE);
CREATE VIEW recent AS SELECT id, at FROM events;
COMMENT ON TABLE customers IS 'Who buys';
COMMENT ON COLUMN customers.name IS 'It''s unique';
COMMENT ON SCHEMA shop IS 'Sales';
