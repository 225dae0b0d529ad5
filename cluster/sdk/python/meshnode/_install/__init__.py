"""The installer of deployed projects, which nodes run."""
