SELECT site_id, count(DISTINCT visit_id) AS visits, count(DISTINCT country) AS countries, sum(revenue) AS revenue,
    avg(scroll_percent) AS scrolled
FROM pageviews
GROUP BY site_id
ORDER BY visits DESC, site_id
LIMIT 25
