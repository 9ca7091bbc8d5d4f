SELECT copies, count(*) AS beacons, sum(slowest) AS load_ms
FROM (SELECT count(*) AS copies, max(load_ms) AS slowest FROM pageviews GROUP BY nonce, site_id) AS beacons
GROUP BY copies
ORDER BY copies
