leaderZone: eu-west-1a
