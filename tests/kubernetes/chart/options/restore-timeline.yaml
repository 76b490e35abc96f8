# On top of: restore
restore: { timeline: 2, acceptEnd: true }
