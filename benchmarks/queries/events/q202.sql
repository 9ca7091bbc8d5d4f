SELECT incident_id, count(request_id) AS failures
FROM incidents
LEFT JOIN requests ON ts >= opened_at AND ts < closed_at AND status >= 500
GROUP BY incident_id
ORDER BY failures DESC, incident_id
LIMIT 25
