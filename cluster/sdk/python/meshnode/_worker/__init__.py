"""Serves agents and actors over a connection to a node."""
