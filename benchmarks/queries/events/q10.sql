select p.category, count(*) as purchases, sum(e.amount) as revenue
from events e
join products p on p.product_id = e.product_id
where e.ts >= timestamp '2025-03-03 00:00:00' and e.ts < timestamp '2025-03-10 00:00:00' and e.kind = 'purchase'
group by p.category
order by revenue desc, p.category
