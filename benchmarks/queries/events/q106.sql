SELECT count(DISTINCT visitor_id) AS visitors, count(DISTINCT visit_id) AS visits
FROM pageviews
