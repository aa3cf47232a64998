-- Read without a lock, and write only if the version is unchanged. Otherwise start again.
SELECT available, version FROM stock WHERE id = 1 \gset
\if :available > 0
WITH taken AS (
    UPDATE stock SET available = available - 1, version = version + 1
    WHERE id = 1 AND version = :version RETURNING id
), held AS (INSERT INTO holds (stock_id) SELECT id FROM taken)
SELECT count(*) AS granted FROM taken \gset
\if :granted = 0
CALL retry();
\endif
\endif
