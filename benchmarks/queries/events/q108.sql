SELECT view_date, count(DISTINCT visitor_id) AS visitors
FROM pageviews
GROUP BY view_date
ORDER BY view_date
