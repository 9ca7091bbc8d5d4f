SELECT service, method, status, count(*) AS requests, sum(cost) AS cost
FROM requests
GROUP BY ROLLUP (service, method, status)
ORDER BY service, method, status
