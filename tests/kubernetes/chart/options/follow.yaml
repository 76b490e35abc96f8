follow: { endpoints: ["https://etcd-0.example.org:2379", "https://[2001:db8::1]:2379"] }
