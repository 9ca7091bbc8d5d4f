SELECT title, view_id, visitor_id
FROM pageviews
WHERE is_bounce
ORDER BY title DESC, view_id
LIMIT 20
