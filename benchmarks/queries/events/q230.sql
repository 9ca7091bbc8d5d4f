SELECT size, request_id
FROM requests
ORDER BY size, request_id
LIMIT 20 OFFSET 400000
