select count(*) as slow_events, sum(e.amount) as total
from events e
join products p on p.product_id = e.product_id
where p.category = 'garden'
    and e.duration_ms > 2 * (select avg(o.duration_ms) from events o where o.product_id = e.product_id)
