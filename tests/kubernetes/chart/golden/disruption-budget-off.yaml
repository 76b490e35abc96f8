removed:
- PodDisruptionBudget *
