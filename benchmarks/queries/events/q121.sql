SELECT strftime(view_date, '%Y-%m %a') AS weekdays, count(*) AS views
FROM pageviews
GROUP BY weekdays
ORDER BY weekdays
