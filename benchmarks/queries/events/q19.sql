with spending as (
    select user_id, sum(amount) as total
    from events
    group by user_id
)
select user_id, total
from spending
where total * 2 > (select max(total) from spending)
order by total desc, user_id
limit 20
