SELECT team, count(*) AS requests, avg(latency_ms) AS latency
FROM requests r
ASOF JOIN deploys d ON r.service = d.service AND r.ts >= d.deployed_at
GROUP BY team
ORDER BY team
