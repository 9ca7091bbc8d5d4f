select campaign_id, event_id, amount, place
from (
    select campaign_id, event_id, amount,
        row_number() over (partition by campaign_id order by amount desc, event_id) as place
    from events
    where campaign_id is not null
) ranked
where place <= 3
order by campaign_id, place
