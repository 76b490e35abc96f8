global: { imageRegistry: "mirror.example.org:5000", imagePullSecrets: [first] }
