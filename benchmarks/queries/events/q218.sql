SELECT count(typical) AS accounts, avg(typical) AS typical
FROM (SELECT median(cpu_ms) AS typical FROM requests GROUP BY account_id) AS accounts
