"""The files below `/state`."""
