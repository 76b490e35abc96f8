tls: { peer: { mode: secret, secretName: members } }
