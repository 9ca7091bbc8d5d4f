SELECT locale, count(*) AS views
FROM pageviews
WHERE title ILIKE '%lantern and%'
GROUP BY locale
ORDER BY locale
