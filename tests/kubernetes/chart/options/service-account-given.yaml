serviceAccount: { create: false, name: given }
