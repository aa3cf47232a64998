-- One row for each unit. A buyer takes the first row that no other transaction has locked.
WITH taken AS (
    DELETE FROM stock
    WHERE id = (SELECT id FROM stock ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
    RETURNING id
)
INSERT INTO holds (stock_id) SELECT id FROM taken;
