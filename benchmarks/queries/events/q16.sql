select u.country, p.category, sum(e.amount) as total
from events e
join users u on u.user_id = e.user_id
join products p on p.product_id = e.product_id
group by u.country, p.category
order by total desc, u.country, p.category
limit 20
