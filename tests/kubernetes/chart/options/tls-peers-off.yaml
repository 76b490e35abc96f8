tls: { peer: { mode: off } }
