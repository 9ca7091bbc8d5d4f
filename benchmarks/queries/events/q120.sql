SELECT lower(split_part(url, '/', 4)) AS section, sum(length(title)) AS characters
FROM pageviews
GROUP BY section
ORDER BY section
