SELECT strftime(ts, '%Y-%m-%d %H:00') AS started, sum(size) AS size
FROM requests
GROUP BY started
ORDER BY started
