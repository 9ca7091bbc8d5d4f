select a.kind as earlier, b.kind as later, count(*) as pairs
from events a
join events b on b.user_id = a.user_id and b.ts > a.ts
join users u on u.user_id = a.user_id
where u.country = 'JP' and u.tier = 'team'
group by a.kind, b.kind
order by earlier, later
