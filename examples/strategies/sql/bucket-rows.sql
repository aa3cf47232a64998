-- A conditional update of a random row. Buyers on different rows share a log sync.
\set bucket random(1, :rows)
WITH taken AS (
    UPDATE stock SET available = available - 1 WHERE id = :bucket AND available > 0 RETURNING id
), held AS (INSERT INTO holds (stock_id) SELECT id FROM taken)
SELECT count(*) AS granted FROM taken \gset
-- An empty bucket does not mean sold out, so try the others.
\if :granted = 0
WITH taken AS (
    UPDATE stock SET available = available - 1
    WHERE id = (SELECT id FROM stock WHERE available > 0 ORDER BY id LIMIT 1 FOR UPDATE)
    RETURNING id
)
INSERT INTO holds (stock_id) SELECT id FROM taken;
\endif
