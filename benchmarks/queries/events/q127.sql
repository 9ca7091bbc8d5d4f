SELECT page_id, device, sum(load_ms) AS waited
FROM pageviews
WHERE view_date >= DATE '2025-02-01'
GROUP BY page_id, device
ORDER BY waited DESC, page_id, device
LIMIT 20 OFFSET 2000
