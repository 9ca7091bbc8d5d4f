CREATE SCHEMA sales;
COMMENT ON SCHEMA sales IS 'What was sold';
CREATE TYPE mood AS ENUM ('sad', 'ok', 'it''s great');
CREATE TABLE customers (
    id SERIAL PRIMARY KEY,
    email VARCHAR(80) NOT NULL UNIQUE,
    "Full Name" TEXT DEFAULT 'nobody',
    country CHAR(2) DEFAULT 'DE',
    status VARCHAR(10) DEFAULT 'new' CHECK (status IN ('new', 'active')),
    mood mood DEFAULT 'ok',
    born DATE,
    is_active BOOLEAN NOT NULL DEFAULT true,
    tags TEXT[],
    profile JSONB,
    token UUID,
    photo BYTEA,
    created TIMESTAMPTZ NOT NULL DEFAULT now()
);
CREATE TABLE sales.orders (
    id BIGINT GENERATED ALWAYS AS IDENTITY (START WITH 100),
    customer INT NOT NULL REFERENCES customers ON DELETE CASCADE,
    total NUMERIC(10, 2) DEFAULT 0 CONSTRAINT not_negative CHECK (total >= 0),
    weight DOUBLE PRECISION,
    placed TIMESTAMP,
    note TEXT,
    CONSTRAINT pk_orders PRIMARY KEY (id)
) WITH (fillfactor = 80);
CREATE TABLE sales.lines (
    "order" BIGINT REFERENCES sales.orders DEFERRABLE INITIALLY DEFERRED,
    position SMALLINT,
    amount INT CHECK (amount BETWEEN 1 AND 99),
    twice INT GENERATED ALWAYS AS (amount * 2) STORED,
    PRIMARY KEY ("order", position)
);
CREATE SEQUENCE tickets START 5 INCREMENT 5;
CREATE INDEX ON sales.orders (customer);
CREATE INDEX orders_recent ON sales.orders (placed DESC NULLS LAST, id) INCLUDE (total) WHERE note IS NOT NULL;
CREATE INDEX customers_like ON customers (email varchar_pattern_ops);
CREATE INDEX customers_lower ON customers (lower(email));
CREATE INDEX customers_token ON customers USING hash (token);
CREATE INDEX customers_profile ON customers USING gin (profile jsonb_path_ops);
CREATE UNIQUE INDEX customers_name ON customers ("Full Name", country) WITH (fillfactor = 70);
CREATE VIEW active AS SELECT id, email FROM customers WHERE is_active AND status <> 'new';
CREATE VIEW sales.a_totals AS
    SELECT a.email, count(*) AS orders, sum(o.total) AS total FROM active a JOIN sales.orders o ON o.customer = a.id GROUP BY a.email;
CREATE MATERIALIZED VIEW sales.by_day AS SELECT placed::date AS day, count(*) AS orders FROM sales.orders GROUP BY 1;
CREATE FUNCTION net(gross NUMERIC) RETURNS NUMERIC LANGUAGE sql IMMUTABLE AS 'SELECT gross / 2';
COMMENT ON TABLE customers IS 'Who buys';
COMMENT ON COLUMN customers.email IS 'It''s unique';
COMMENT ON VIEW active IS 'Not new';
COMMENT ON INDEX customers_lower IS 'For logins';
COMMENT ON CONSTRAINT not_negative ON sales.orders IS 'No refunds';
ALTER TABLE customers ALTER email SET STATISTICS 500;
ALTER TABLE customers ALTER photo SET STORAGE EXTERNAL;
ALTER TABLE sales.orders CLUSTER ON orders_customer_idx;
ALTER TABLE sales.lines REPLICA IDENTITY FULL;
INSERT INTO customers (email, "Full Name", status, mood, born, tags, profile, token, photo, created) VALUES
    ('a@x', E'Tab\tand\nline \\', 'active', 'it''s great', '1990-01-02', '{a,"b c"}', '{"a": [1, 2]}', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '\x00ff', '2024-05-06 07:08:09.5+00'),
    ('b@x', NULL, 'new', NULL, NULL, NULL, NULL, NULL, NULL, '2024-05-07 00:00:00+00');
INSERT INTO sales.orders (customer, total, weight, placed, note) VALUES (1, 10.50, 0.1, '2024-01-01 10:00', 'ä'), (2, 0, NULL, NULL, NULL);
INSERT INTO sales.lines VALUES (100, 1, 3), (100, 2, 4);
SELECT nextval('tickets');
CREATE UNLOGGED TABLE notes (id BIGSERIAL PRIMARY KEY, body TEXT, weight REAL DEFAULT 1.5, due TIME, takes INTERVAL);
INSERT INTO notes (body, due, takes) VALUES ('', '10:30', '1 day 2 hours');
SET CONSTRAINTS ALL IMMEDIATE;
ALTER TABLE sales.lines ADD CONSTRAINT unchecked FOREIGN KEY (amount) REFERENCES customers NOT VALID;
CREATE SCHEMA "Front Desk";
CREATE TYPE "Front Desk"."Kind" AS ENUM ('so so', 'a,b');
CREATE SEQUENCE "Front Desk"."Down" AS INT INCREMENT -3 MINVALUE -100 MAXVALUE 50 START 40 CYCLE;
CREATE TABLE "Front Desk"."Call" (
    "select" TEXT COLLATE "C" NOT NULL DEFAULT 'x''y',
    "a ""b""" VARCHAR(20) COLLATE "POSIX",
    "user" INT DEFAULT nextval('"Front Desk"."Down"'),
    kinds "Front Desk"."Kind"[] DEFAULT '{"a,b"}',
    PRIMARY KEY ("select") INCLUDE ("user"),
    UNIQUE ("a ""b""") INCLUDE ("user")
);
INSERT INTO "Front Desk"."Call" DEFAULT VALUES;
CREATE FUNCTION "Front Desk".same(kind "Front Desk"."Kind") RETURNS "Front Desk"."Kind" LANGUAGE sql AS 'SELECT kind';
