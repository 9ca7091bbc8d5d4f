SELECT account_id, count(*) FILTER (WHERE status >= 500) AS failures, bool_or(method = 'DELETE') AS deleted,
    bit_or(status) AS bits, min(host) AS host
FROM requests
GROUP BY account_id
ORDER BY failures DESC, account_id
LIMIT 25
