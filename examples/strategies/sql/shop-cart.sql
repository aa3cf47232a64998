-- An order of three items, drawn as in shop-single.sql. A repeated item gives way to the next.
\set key random(1, 9000000000000000000)
\set a int(pow(:items + 1, random(1, 999999) / 1e6) - 0.5) - 1
\set b int(pow(:items + 1, random(1, 999999) / 1e6) - 0.5) - 1
\set c int(pow(:items + 1, random(1, 999999) / 1e6) - 0.5) - 1
\set b CASE WHEN :b = :a THEN (:b + 1) % :items ELSE :b END
\set c CASE WHEN :c = :a OR :c = :b THEN (:c + 1) % :items ELSE :c END
\set c CASE WHEN :c = :a OR :c = :b THEN (:c + 1) % :items ELSE :c END
\set low least(:a, :b, :c)
\set high greatest(:a, :b, :c)
\set middle :a + :b + :c - :low - :high
SELECT place(:key, :key, :low, :middle, :high) AS placed \gset
SELECT confirm(:placed);
