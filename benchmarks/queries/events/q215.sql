SELECT host, corr(cpu_ms, latency_ms) AS correlation, regr_slope(cpu_ms, latency_ms) AS slope
FROM requests
GROUP BY host
HAVING count(cpu_ms) > 10
ORDER BY host
