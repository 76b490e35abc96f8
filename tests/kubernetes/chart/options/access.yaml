# On top of: open
allowedHosts: [kv.example.org]
adminAccess: network
