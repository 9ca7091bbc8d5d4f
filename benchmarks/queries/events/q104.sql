SELECT device,
    sum(CASE WHEN load_ms < 50 THEN 1 ELSE 0 END) AS under_50,
    sum(CASE WHEN load_ms < 200 THEN 1 ELSE 0 END) AS under_200,
    sum(CASE WHEN load_ms < 450 THEN 1 ELSE 0 END) AS under_450,
    sum(CASE WHEN load_ms < 800 THEN 1 ELSE 0 END) AS under_800,
    sum(CASE WHEN load_ms < 1250 THEN 1 ELSE 0 END) AS under_1250,
    sum(CASE WHEN load_ms < 1800 THEN 1 ELSE 0 END) AS under_1800,
    sum(CASE WHEN load_ms < 2450 THEN 1 ELSE 0 END) AS under_2450,
    sum(CASE WHEN load_ms < 3200 THEN 1 ELSE 0 END) AS under_3200,
    sum(CASE WHEN load_ms < 4050 THEN 1 ELSE 0 END) AS under_4050,
    sum(CASE WHEN load_ms < 5000 THEN 1 ELSE 0 END) AS under_5000,
    sum(CASE WHEN load_ms < 6050 THEN 1 ELSE 0 END) AS under_6050,
    sum(CASE WHEN load_ms < 7200 THEN 1 ELSE 0 END) AS under_7200
FROM pageviews
GROUP BY device
ORDER BY device
