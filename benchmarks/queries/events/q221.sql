SELECT entry, sum(latency_ms) AS latency
FROM (SELECT first_value(service) OVER (PARTITION BY trace_id ORDER BY ts) AS entry, latency_ms FROM requests) AS calls
GROUP BY entry
ORDER BY entry
