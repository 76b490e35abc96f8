podDisruptionBudget: { enabled: false }
