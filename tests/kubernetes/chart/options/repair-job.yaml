repairJob: { mode: always }
maxMembers: 3
