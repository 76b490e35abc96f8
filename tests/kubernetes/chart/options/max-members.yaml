maxMembers: 3
