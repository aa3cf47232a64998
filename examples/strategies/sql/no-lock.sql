-- WRONG on purpose, to show that the audit finds an oversell: the check is stale by the write.
SELECT available FROM stock WHERE id = 1 \gset
\if :available > 0
WITH taken AS (UPDATE stock SET available = available - 1 WHERE id = 1 RETURNING id)
INSERT INTO holds (stock_id) SELECT id FROM taken;
\endif
