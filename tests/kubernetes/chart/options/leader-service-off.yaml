leaderService: { enabled: false }
