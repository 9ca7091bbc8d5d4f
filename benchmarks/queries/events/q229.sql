WITH cohorts AS (SELECT account_id, min(ts) AS first_seen FROM requests GROUP BY account_id)
SELECT date_diff('day', first_seen, ts) AS age, count(DISTINCT account_id) AS accounts
FROM requests
JOIN cohorts USING (account_id)
GROUP BY age
ORDER BY age
