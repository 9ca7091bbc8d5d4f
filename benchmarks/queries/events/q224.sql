SELECT count(*) AS spikes
FROM (
    SELECT latency_ms, avg(latency_ms) OVER (ORDER BY ts ROWS BETWEEN 64 PRECEDING AND 1 PRECEDING) AS usual
    FROM requests
) AS moving
WHERE latency_ms > 4 * usual
