"""Typed actors, as their code and their callers see them. `_worker` executes their turns."""
