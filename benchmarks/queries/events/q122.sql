SELECT extract(dow FROM ts) AS weekday, extract(hour FROM ts) AS hour_of_day, avg(load_ms) AS mean_load
FROM pageviews
GROUP BY weekday, hour_of_day
ORDER BY weekday, hour_of_day
