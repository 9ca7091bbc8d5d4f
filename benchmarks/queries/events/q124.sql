SELECT *
FROM pageviews
WHERE title LIKE '%violin%' AND device = 'phone'
ORDER BY load_ms DESC, view_id
LIMIT 20
