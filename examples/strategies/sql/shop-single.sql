-- An order of one item. Item k sells about 1/k as often as the first. int() rounds.
\set key random(1, 9000000000000000000)
\set item int(pow(:items + 1, random(1, 999999) / 1e6) - 0.5) - 1
SELECT place(:key, :key, :item) AS placed \gset
SELECT confirm(:placed);
