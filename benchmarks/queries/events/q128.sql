SELECT view_id, ts, url
FROM pageviews
WHERE visit_id = -3265494263820346221
ORDER BY view_id
