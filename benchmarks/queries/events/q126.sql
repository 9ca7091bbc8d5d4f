SELECT dwell_seconds, view_id, url
FROM pageviews
ORDER BY dwell_seconds DESC, view_id
LIMIT 20 OFFSET 200000
