select session_id, count(*) as hits, sum(duration_ms) as total_ms
from events
group by session_id
order by total_ms desc, session_id
limit 20
