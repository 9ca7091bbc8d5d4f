select kind, count(distinct user_id) as visitors
from events
group by kind
order by kind
