SELECT json_extract_string(properties, '$.experiment.arm') AS arm, count(*) AS views, sum(revenue) AS revenue
FROM pageviews
WHERE (properties ->> 'theme') = 'dark'
GROUP BY arm
ORDER BY arm
