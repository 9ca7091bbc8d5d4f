SELECT visitor_id, sum(dwell_seconds) AS dwell, max(ts) AS last_seen
FROM pageviews
GROUP BY visitor_id
ORDER BY dwell DESC, visitor_id
LIMIT 25
