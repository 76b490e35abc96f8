removed:
- NetworkPolicy *
