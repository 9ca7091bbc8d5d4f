SELECT channel,
    sum(goal_1) AS g1, sum(goal_2) AS g2, sum(goal_3) AS g3, sum(goal_4) AS g4, sum(goal_5) AS g5,
    sum(goal_6) AS g6, sum(goal_7) AS g7, sum(goal_8) AS g8, sum(goal_9) AS g9, sum(goal_10) AS g10,
    sum(goal_11) AS g11, sum(goal_12) AS g12, sum(goal_13) AS g13, sum(goal_14) AS g14, sum(goal_15) AS g15,
    sum(goal_16) AS g16, sum(goal_17) AS g17, sum(goal_18) AS g18, sum(goal_19) AS g19, sum(goal_20) AS g20,
    sum(goal_21) AS g21, sum(goal_22) AS g22, sum(goal_23) AS g23, sum(goal_24) AS g24, sum(goal_25) AS g25,
    sum(goal_26) AS g26, sum(goal_27) AS g27, sum(goal_28) AS g28, sum(goal_29) AS g29, sum(goal_30) AS g30
FROM pageviews
GROUP BY channel
ORDER BY channel
