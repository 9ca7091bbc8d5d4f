SELECT regexp_extract(message, 'shard=([0-9]+)', 1) AS shard, count(*) AS timeouts
FROM requests
WHERE message ILIKE '%timeout%'
GROUP BY shard
ORDER BY timeouts DESC, shard
LIMIT 25
