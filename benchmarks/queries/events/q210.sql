WITH RECURSIVE tree AS (
    SELECT account_id, 0 AS depth FROM accounts WHERE parent_id IS NULL
    UNION ALL
    SELECT a.account_id, depth + 1 FROM accounts a JOIN tree t ON a.parent_id = t.account_id
)
SELECT depth, count(*) AS accounts
FROM tree
GROUP BY depth
ORDER BY depth
