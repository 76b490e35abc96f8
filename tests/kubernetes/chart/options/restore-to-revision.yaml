# On top of: restore
restore: { toRevision: 17982845350001, cluster: "00000000000000ab" }
