SELECT tier, count(*) AS requests, sum(cost) AS cost
FROM requests r
JOIN accounts a ON r.account_id = a.account_id OR r.target_id = a.account_id
WHERE parent_id IS NULL AND status <> 200
GROUP BY tier
ORDER BY tier
