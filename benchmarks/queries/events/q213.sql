SELECT last_service, count(*) AS traces, sum(first_latency) AS latency
FROM (
    SELECT arg_max(service, ts) AS last_service, arg_min(latency_ms, ts) AS first_latency
    FROM requests GROUP BY trace_id
) AS traces
GROUP BY last_service
ORDER BY last_service
