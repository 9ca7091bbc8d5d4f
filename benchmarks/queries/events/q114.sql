SELECT url, sum(dwell_seconds) AS dwell, max(load_ms) AS slowest
FROM pageviews
GROUP BY url
ORDER BY dwell DESC, url
LIMIT 25
