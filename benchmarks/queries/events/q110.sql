SELECT referrer, count(DISTINCT member_id) AS members
FROM pageviews
WHERE channel <> 'direct'
GROUP BY referrer
ORDER BY members DESC, referrer
LIMIT 25
