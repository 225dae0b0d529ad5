"""Calls, runs, schedules, keys, artifacts and subjects, as a caller uses them."""
