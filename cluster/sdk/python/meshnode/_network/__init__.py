"""Finding nodes, and HTTP and WebSockets to them."""
