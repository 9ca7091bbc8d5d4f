SELECT a.severity, count(*) AS pairs
FROM incidents a
JOIN incidents b ON a.opened_at < b.closed_at AND b.opened_at < a.closed_at AND a.incident_id <> b.incident_id
GROUP BY a.severity
ORDER BY a.severity
