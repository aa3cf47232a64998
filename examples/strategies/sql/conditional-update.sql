-- Check and write in one statement. The lock spans no round trip, but still one log sync.
WITH taken AS (
    UPDATE stock SET available = available - 1 WHERE id = 1 AND available > 0 RETURNING id
)
INSERT INTO holds (stock_id) SELECT id FROM taken;
