"""Records what steps change in their arguments, and repeats it in a replay."""
