-- One row for each hold. Of two versions, the one with the greater (revision, step) is newer.
CREATE TABLE IF NOT EXISTS orders (
    hold       text PRIMARY KEY,
    item       text NOT NULL,
    state      text NOT NULL,
    quantity   bigint NOT NULL,
    sold       bigint NOT NULL,
    buyer      text,
    reference  text,
    expires_at timestamptz NOT NULL,
    revision   bigint NOT NULL,
    step       bigint NOT NULL
);

-- The position up to which `orders` is complete. NULL requests a snapshot.
CREATE TABLE IF NOT EXISTS feed (
    name      text PRIMARY KEY,
    cursor    text,
    snapshots integer NOT NULL DEFAULT 0
);

INSERT INTO feed (name) VALUES ('orders') ON CONFLICT DO NOTHING;

-- Orders that a snapshot should have found and did not. A person has to settle them.
CREATE OR REPLACE VIEW unsettled AS
    SELECT * FROM orders WHERE revision = 0 AND state IN ('waiting', 'gathering', 'held', 'sold');
