-- One item of :stock units, divided over :rows rows. No CHECK constraint guards the stock, so that
-- the audit tests the strategy alone. A real shop should add one.
DROP TABLE IF EXISTS stock, holds;

CREATE TABLE stock (id integer, available integer NOT NULL, version bigint NOT NULL DEFAULT 0);
INSERT INTO stock (id, available)
SELECT id, :stock / :rows + (id <= :stock % :rows)::integer FROM generate_series(1, :rows) AS id;
ALTER TABLE stock ADD PRIMARY KEY (id);

-- The default key stands in for the caller's idempotency key.
CREATE TABLE holds (
    key uuid PRIMARY KEY DEFAULT gen_random_uuid(),
    stock_id integer NOT NULL,
    expires_at timestamptz NOT NULL DEFAULT now() + interval '10 minutes'
);

-- pgbench has no loops, but it repeats a script after this error.
CREATE OR REPLACE PROCEDURE retry() LANGUAGE plpgsql AS 'BEGIN RAISE serialization_failure; END';

-- Statistics on a tiny table would select sequential scans, which slow down as dead rows pile up.
SELECT :rows > 1000 AS large \gset
\if :large
VACUUM ANALYZE stock;
\endif
CHECKPOINT;
