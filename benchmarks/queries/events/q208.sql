SELECT tier, method, sum(cost) AS cost
FROM requests
JOIN accounts USING (account_id)
GROUP BY tier, method
ORDER BY tier, method
