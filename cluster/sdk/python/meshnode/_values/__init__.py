"""Values and exceptions as JSON, and the plain types that clients and workers share."""
