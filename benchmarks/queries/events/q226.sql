SELECT method, count(*) AS requests
FROM requests
WHERE json_extract_string(attributes, '$.tags[1]') = 'coffee'
GROUP BY method
ORDER BY method
