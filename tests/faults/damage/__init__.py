"""Damages members' files, and checks what docs/repair.md promises. Each case has its own cluster on loopback."""
