SELECT severity, count(*) AS requests, max(latency_ms) AS slowest
FROM requests r
JOIN incidents i ON r.service = i.service AND ts BETWEEN opened_at AND closed_at
WHERE status = 500
GROUP BY severity
ORDER BY severity
