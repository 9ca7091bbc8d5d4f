select u.tier, c.channel, count(*) as hits, sum(e.amount) as total
from events e
join users u on u.user_id = e.user_id
join campaigns c on c.campaign_id = e.campaign_id
join products p on p.product_id = e.product_id
where p.brand = 'brand 42'
group by u.tier, c.channel
order by u.tier, c.channel
