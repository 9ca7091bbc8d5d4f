SELECT carrier, count(*) AS requests, sum(size) AS size
FROM requests
JOIN networks ON address BETWEEN first_address AND last_address
WHERE method = 'POST'
GROUP BY carrier
ORDER BY carrier
