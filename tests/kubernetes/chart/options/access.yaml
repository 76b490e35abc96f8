allowedHosts: [kv.example.org]
adminAccess: network
