SELECT views, count(*) AS visits, sum(converted) AS converted
FROM (SELECT count(*) AS views, max(goal_3) AS converted FROM pageviews GROUP BY visit_id) AS visits
GROUP BY views
ORDER BY views
