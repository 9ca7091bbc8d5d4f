CREATE TABLE orders (
    id bigint NOT NULL,
    customer_id integer NOT NULL,
    quantity smallint NOT NULL,
    amount numeric(12, 2) NOT NULL,
    weight double precision NOT NULL,
    paid boolean NOT NULL,
    status text NOT NULL,
    note text,
    reference uuid NOT NULL,
    due date NOT NULL,
    updated_at timestamptz NOT NULL
);

-- A number from 0 to n - 1 that depends only on the key and the seed.
CREATE FUNCTION pick(key bigint, seed bigint, n bigint) RETURNS bigint LANGUAGE sql IMMUTABLE
RETURN abs(hashint8extended(key, seed) % n);

CREATE FUNCTION new_order(key bigint, written timestamptz) RETURNS SETOF orders LANGUAGE sql STABLE AS $$
    SELECT key,
        pick(key, 1, 200000)::integer,
        (1 + pick(key, 2, 50))::smallint,
        (pick(key, 3, 500000) * 0.01)::numeric(12, 2),
        pick(key, 4, 8000)::double precision / 8,
        pick(key, 5, 10) > 0,
        (ARRAY['new', 'confirmed', 'packed', 'shipped', 'delivered', 'returned'])[1 + pick(key, 6, 6)],
        CASE WHEN pick(key, 7, 4) > 0 THEN
            left('Leave parcel ' || pick(key, 8, 1000000) || ' at the side entrance of building ' || pick(key, 9, 900)
                || ' and call before noon', 20 + pick(key, 10, 60)::integer)
        END,
        md5(key::text)::uuid,
        written::date + pick(key, 11, 30)::integer,
        written
$$;

-- The first existing key from a random one on.
CREATE FUNCTION random_order(keys bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    start bigint := 1 + floor(random() * keys);
BEGIN
    RETURN coalesce((SELECT min(id) FROM orders WHERE id >= start), (SELECT max(id) FROM orders));
END $$;

CREATE SEQUENCE transactions;

-- Changes exactly 10 rows and keeps their number. Every `marker_every`-th call adds a marker: -1, -2 and so on.
CREATE PROCEDURE change_orders(keys bigint, marker_every bigint)
LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    number bigint := nextval('transactions');
    key bigint;
    written timestamptz := now();
BEGIN
    FOR i IN 1..2 LOOP
        LOOP
            key := 1 + floor(random() * keys);
            INSERT INTO orders SELECT * FROM new_order(key, written) ON CONFLICT DO NOTHING;
            EXIT WHEN FOUND;
        END LOOP;
        key := random_order(keys);
        DELETE FROM orders WHERE id = key;
    END LOOP;
    FOR i IN 1..6 LOOP
        key := random_order(keys);
        UPDATE orders SET amount = amount + 0.01, paid = NOT paid, updated_at = written WHERE id = key;
    END LOOP;
    IF number % marker_every = 0 THEN
        key := -number / marker_every;
        written := clock_timestamp();
        INSERT INTO orders SELECT * FROM new_order(key, written);
    END IF;
END $$;
