SELECT sum(metric_1) AS metric, avg(load_ms) AS mean_load, max(score) AS best, sum(revenue) AS revenue,
    count(member_id) AS signed_in
FROM pageviews
