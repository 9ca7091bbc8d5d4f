SELECT trace_id, ts, service, latency_ms
FROM requests
