-- The shop's tables. Money is in cents. A column `prices` has the cents of each item.

-- Every key that a caller has used, with its request as JSON. The provider names payments by
-- these keys, so purchases and changes share them.
CREATE TABLE IF NOT EXISTS keys (
    key TEXT PRIMARY KEY,
    request TEXT NOT NULL
);

-- Today's prices. A discount's price is negative.
CREATE TABLE IF NOT EXISTS prices (
    item TEXT PRIMARY KEY,
    cents INTEGER NOT NULL
);

-- One row for each attempt to buy. Other tables name an order by this key, because an order
-- number is optional and can be shared, and a restore can change Holdfast's id.
CREATE TABLE IF NOT EXISTS purchases (
    key TEXT PRIMARY KEY,
    terms JSON NOT NULL,
    prices JSON NOT NULL,
    state TEXT NOT NULL DEFAULT 'open' CHECK (state IN ('open', 'sold', 'ended')),
    order_id TEXT UNIQUE,
    -- For a waiting list: the number in the key of the exchange that makes the order.
    exchange_attempt INTEGER NOT NULL DEFAULT 1,
    -- A flag would lose a request that arrives during a review, so these are counters.
    reviews_requested INTEGER NOT NULL DEFAULT 0,
    reviews_done INTEGER NOT NULL DEFAULT 0
);
CREATE INDEX IF NOT EXISTS purchases_by_state ON purchases (state);
CREATE INDEX IF NOT EXISTS purchases_to_review ON purchases (key)
    WHERE reviews_done < reviews_requested;

CREATE TABLE IF NOT EXISTS changes (
    key TEXT PRIMARY KEY,
    purchase TEXT NOT NULL REFERENCES purchases,
    returns JSON NOT NULL,
    lines JSON NOT NULL,
    prices JSON NOT NULL,
    -- In seconds of Unix time.
    pay_by REAL NOT NULL,
    state TEXT NOT NULL CHECK (state IN ('unpaid', 'paid', 'done', 'ended')),
    -- Why the change has ended.
    refusal TEXT NOT NULL,
    -- The amount that the buyer was asked for.
    surcharge_cents INTEGER,
    -- Holdfast's number for the change, once it has added lines.
    number INTEGER
);
CREATE INDEX IF NOT EXISTS changes_by_purchase ON changes (purchase);
CREATE INDEX IF NOT EXISTS changes_by_state ON changes (state);

-- One row: how far the shop has read the provider's list of changed payments.
CREATE TABLE IF NOT EXISTS payment_feed (
    cursor TEXT
);
INSERT INTO payment_feed SELECT NULL WHERE NOT EXISTS (SELECT 1 FROM payment_feed);

-- The orders that are being shipped. `packed` has each line's `packing.Counts`.
CREATE TABLE IF NOT EXISTS packing (
    order_id TEXT PRIMARY KEY,
    packed JSON NOT NULL
);

CREATE TABLE IF NOT EXISTS parcels (
    number INTEGER PRIMARY KEY AUTOINCREMENT,
    order_id TEXT NOT NULL,
    reference TEXT,
    contents JSON NOT NULL
);

-- Cases that only the staff can decide. The subject is a key or an order's id.
-- The staff deletes a note of the kind `check`. A debt (`unpaid`) and an entry that a job could not
-- finish (`settle`, `pack`) have their note for as long as they last.
CREATE TABLE IF NOT EXISTS notes (
    kind TEXT NOT NULL CHECK (kind IN ('check', 'unpaid', 'settle', 'pack')),
    subject TEXT NOT NULL,
    text TEXT NOT NULL,
    PRIMARY KEY (subject, kind, text)
);
