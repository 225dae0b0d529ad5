"""Runs a LangGraph durably inside a run: its calls, steps, questions and usage."""
