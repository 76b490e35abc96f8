# On top of: restore
restore: { toTime: "2026-01-31T13:00:00+01:00" }
