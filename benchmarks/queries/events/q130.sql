SELECT date_trunc('hour', ts) AS started, count(*) AS views, count(campaign) AS paid
FROM pageviews
WHERE view_date = DATE '2025-03-05'
GROUP BY started
ORDER BY started
