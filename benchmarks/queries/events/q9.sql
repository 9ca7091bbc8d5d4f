select kind, count(*) as hits, sum(amount) as total
from events
where ts >= timestamp '2025-02-14 12:00:00' and ts < timestamp '2025-02-14 13:00:00'
group by kind
order by kind
