recover: { cluster: 00000000000000ab }
maxMembers: 3
