SELECT calls, count(*) AS traces
FROM (SELECT string_agg(method, '>' ORDER BY ts) AS calls FROM requests GROUP BY trace_id) AS traces
GROUP BY calls
ORDER BY traces DESC, calls
LIMIT 25
