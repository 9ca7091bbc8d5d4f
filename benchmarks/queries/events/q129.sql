SELECT title, count(*) AS views, avg(dwell_seconds) AS dwell
FROM pageviews
WHERE site_id = 3 AND view_date BETWEEN DATE '2025-02-10' AND DATE '2025-02-16' AND country IN ('US', 'DE', 'JP')
GROUP BY title
ORDER BY views DESC, title
LIMIT 25
