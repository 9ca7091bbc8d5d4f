select device, count(*) as hits
from events
where url like '%checkout%77%'
group by device
order by device
