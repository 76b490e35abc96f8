"""Seeded sequences of what operators and disks do to a cluster of real processes. See README.md."""
