SELECT severity, count(*) AS failures, sum(incident_id) AS checksum
FROM requests r
ASOF LEFT JOIN incidents i ON r.ts < i.opened_at
WHERE status <> 200
GROUP BY severity
ORDER BY severity
