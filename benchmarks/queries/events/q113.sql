SELECT address, locale, terms, sum(scroll_percent) AS scrolled
FROM pageviews
GROUP BY address, locale, terms
ORDER BY scrolled DESC, address, locale, terms
LIMIT 25
