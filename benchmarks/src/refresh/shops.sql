CREATE SEQUENCE shop_transactions;

-- The table `shop_N` with the orders up to a key, and `change_shop_N`, which changes 5 of its rows and keeps their number.
CREATE PROCEDURE create_shop(number integer, keys bigint) LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE format($shop$
        CREATE TABLE %1$I AS SELECT * FROM orders WHERE id BETWEEN 1 AND %2$s;
        ALTER TABLE %1$I ADD PRIMARY KEY (id);
        CREATE PROCEDURE change_%1$s() LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan AS $change$
        DECLARE
            key bigint;
            written timestamptz := now();
        BEGIN
            LOOP
                key := 1 + floor(random() * %2$s);
                INSERT INTO %1$I SELECT * FROM new_order(key, written) ON CONFLICT DO NOTHING;
                EXIT WHEN FOUND;
            END LOOP;
            FOR i IN 1..4 LOOP
                key := 1 + floor(random() * %2$s);
                key := coalesce((SELECT min(id) FROM %1$I WHERE id >= key), (SELECT max(id) FROM %1$I));
                IF i < 4 THEN
                    UPDATE %1$I SET amount = amount + 0.01, paid = NOT paid, updated_at = written WHERE id = key;
                ELSE
                    DELETE FROM %1$I WHERE id = key;
                END IF;
            END LOOP;
        END $change$;
    $shop$, 'shop_' || number, keys);
END $$;

-- As `change_orders`, in two random shops. The markers are in the first shop.
CREATE PROCEDURE change_shops(shops bigint, marker_every bigint) LANGUAGE plpgsql AS $$
DECLARE
    number bigint := nextval('shop_transactions');
    written timestamptz;
BEGIN
    FOR i IN 1..2 LOOP
        EXECUTE format('CALL change_shop_%s()', 1 + floor(random() * shops));
    END LOOP;
    IF number % marker_every = 0 THEN
        written := clock_timestamp();
        INSERT INTO shop_1 SELECT * FROM new_order(-number / marker_every, written);
    END IF;
END $$;
