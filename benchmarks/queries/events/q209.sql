SELECT service, count(*) AS failures
FROM requests f
WHERE status >= 500
    AND NOT EXISTS (SELECT 1 FROM requests s WHERE s.trace_id = f.trace_id AND s.ts > f.ts AND s.status = 200)
GROUP BY service
ORDER BY service
