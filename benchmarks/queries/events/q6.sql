select count(distinct user_id) as visitors, count(distinct session_id) as sessions
from events
