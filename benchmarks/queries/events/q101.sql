SELECT count(*) AS views, sum(dwell_seconds) AS dwell
FROM pageviews
WHERE goal_7 = 1 AND NOT is_crawler
