SELECT agent, country, count(*) AS views
FROM pageviews
GROUP BY agent, country
ORDER BY views DESC, agent, country
LIMIT 25
