select count(*) as purchases, sum(amount * quantity) as revenue
from events
where kind = 'purchase' and device = 'phone' and quantity > 1
