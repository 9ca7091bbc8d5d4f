select kind, device, count(*) as hits, sum(amount) as total, avg(duration_ms) as mean_ms
from events
group by kind, device
order by kind, device
