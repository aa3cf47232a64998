-- A shop with one round trip for each step of an order. Only a placement locks an item, and does
-- so last. Held and sold units are sums over the orders.
CREATE TABLE items (
    id int PRIMARY KEY,
    available bigint NOT NULL CHECK (available >= 0)
) WITH (fillfactor = 10);

CREATE TABLE orders (
    id bigserial PRIMARY KEY,
    key text NOT NULL UNIQUE,
    buyer text NOT NULL,
    items int[] NOT NULL,
    state text NOT NULL DEFAULT 'held',
    expires timestamptz NOT NULL
);
CREATE INDEX ON orders (buyer);
CREATE INDEX ON orders (expires) WHERE state = 'held';

INSERT INTO items SELECT n, :stock FROM generate_series(0, :items - 1) n;

-- The caller sorts the items, so that orders cannot deadlock.
CREATE FUNCTION place(order_key text, order_buyer text, wanted int[]) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    placed bigint;
    item int;
BEGIN
    INSERT INTO orders (key, buyer, items, expires)
    VALUES (order_key, order_buyer, wanted, now() + interval '10 min')
    ON CONFLICT (key) DO NOTHING RETURNING id INTO placed;
    IF placed IS NULL THEN RETURN (SELECT id FROM orders WHERE key = order_key); END IF;
    FOREACH item IN ARRAY wanted LOOP
        UPDATE items SET available = available - 1 WHERE id = item AND available >= 1;
        IF NOT FOUND THEN RAISE 'sold out'; END IF;
    END LOOP;
    RETURN placed;
END $$;

CREATE FUNCTION confirm(placed bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    -- The concatenation keeps the planner on the primary key.
    UPDATE orders SET state = 'sold' WHERE id = placed AND state || '' = 'held' AND expires > now();
    IF NOT FOUND THEN RAISE 'not held'; END IF;
END $$;
