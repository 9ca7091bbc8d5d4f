SELECT service, median(cpu_ms) AS typical, quantile_disc(latency_ms, 0.99) AS tail
FROM requests
GROUP BY service
ORDER BY service
