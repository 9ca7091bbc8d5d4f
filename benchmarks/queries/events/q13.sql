select kind, count(*) as visitors, sum(amount) as total
from (
    select kind, amount, row_number() over (partition by user_id order by ts desc, event_id desc) as recency
    from events
) ranked
where recency = 1
group by kind
order by kind
