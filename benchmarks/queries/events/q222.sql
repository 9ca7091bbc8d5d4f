SELECT service, max(recent) AS busiest, sum(slowest) AS slowest
FROM (
    SELECT service, sum(size) OVER w AS recent, max(latency_ms) OVER w AS slowest FROM requests
    WINDOW w AS (PARTITION BY service ORDER BY ts RANGE BETWEEN INTERVAL '10 minutes' PRECEDING AND CURRENT ROW)
) AS moving
GROUP BY service
ORDER BY service
