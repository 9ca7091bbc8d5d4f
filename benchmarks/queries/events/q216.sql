SELECT count(spread) AS accounts, avg(spread) AS spread, avg(covariance) AS covariance
FROM (
    SELECT stddev_samp(cpu_ms) AS spread, covar_pop(cpu_ms, latency_ms) AS covariance
    FROM requests GROUP BY account_id
) AS accounts
