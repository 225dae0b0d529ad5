"""What happens inside a run: its context, steps and keys."""
