SELECT attributes ->> 'region' AS region, sum(CAST(json_extract_string(attributes, '$.cache.age') AS BIGINT)) AS age
FROM requests
GROUP BY region
ORDER BY region
