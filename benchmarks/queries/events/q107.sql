SELECT count(DISTINCT url) AS pages
FROM pageviews
WHERE NOT is_crawler
