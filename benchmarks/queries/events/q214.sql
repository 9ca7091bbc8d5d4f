SELECT status, count(*) AS accounts, max(path) AS path
FROM (SELECT DISTINCT ON (account_id) account_id, status, path FROM requests ORDER BY account_id, ts DESC) AS latest
GROUP BY status
ORDER BY status
