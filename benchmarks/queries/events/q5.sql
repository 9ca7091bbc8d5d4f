select cast(ts as date) as event_day, count(*) as hits, sum(amount) as total
from events
group by cast(ts as date)
order by event_day
