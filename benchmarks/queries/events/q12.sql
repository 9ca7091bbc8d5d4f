select *
from events
order by amount desc, event_id
limit 10
