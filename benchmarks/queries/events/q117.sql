SELECT channel, count(*) AS views, max(title) AS title
FROM pageviews
WHERE url LIKE '%telescope%newsletter%' AND referrer NOT LIKE '%/links/garden%'
GROUP BY channel
ORDER BY channel
