SELECT statuses[2] AS last_but_one, count(*) AS accounts
FROM (SELECT array_agg(status ORDER BY ts DESC) AS statuses FROM requests GROUP BY account_id) AS histories
GROUP BY last_but_one
ORDER BY last_but_one
