select *
from events
order by ts desc, event_id desc
limit 10
