-- Lock the row, decide in the application, then write. The lock spans two more round trips.
BEGIN;
SELECT available FROM stock WHERE id = 1 FOR UPDATE \gset
\if :available > 0
WITH taken AS (UPDATE stock SET available = available - 1 WHERE id = 1 RETURNING id)
INSERT INTO holds (stock_id) SELECT id FROM taken;
\endif
COMMIT;
