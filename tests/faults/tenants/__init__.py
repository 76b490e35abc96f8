"""One client takes all that it can of each resource in docs/limits.md, and the others must not notice."""
