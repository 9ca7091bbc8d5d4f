select u.country, count(*) as without_purchase
from users u
where not exists (select 1 from events e where e.user_id = u.user_id and e.kind = 'purchase')
group by u.country
order by u.country
