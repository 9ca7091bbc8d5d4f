SELECT count(*) AS sessions
FROM (SELECT ts, lag(ts) OVER (PARTITION BY account_id ORDER BY ts) AS previous FROM requests) AS gaps
WHERE previous IS NULL OR ts > previous + INTERVAL '30 minutes'
