SELECT regexp_replace(referrer, '^.*/links/([^?]+).*$', '\1') AS topic, count(*) AS views
FROM pageviews
WHERE referrer LIKE 'https:%'
GROUP BY topic
ORDER BY topic
