removed:
- NetworkPolicy *
- NetworkPolicy *-archive
